import { expect, test } from "vitest";
import { disableDiagnostics, leaseRaceCount, leaseRaces } from "../simulator.ts";

disableDiagnostics();

test.each(Array.from({ length: 6 * leaseRaceCount }, (_, i) => i + 1))(
  "lease race %i has no violation",
  async (seed) => {
    expect(await leaseRaces(seed)).toEqual([]);
  },
);
