import { test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { compareWithPlainSql } from "./table-differential.ts";
import { server, useTables } from "./table-fixture.ts";

useTables();

test.each(testSeeds(60))("random calls change a table as plain statements do, with seed %i", (seed) =>
  compareWithPlainSql(seed, server.url),
);
