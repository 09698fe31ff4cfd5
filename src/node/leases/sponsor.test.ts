import { EventEmitter } from "node:events";
import { expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { decodeGrant, encodeRenewal } from "./lease-wire.ts";
import { Sponsor } from "./sponsor.ts";

function start() {
  const runtime = new ManualRuntime();
  const self = { id: "s", incarnation: "s1", dead: "" };
  const departed = new Set<string>();
  let serve: (request: object) => void;
  const ring = Object.assign(new EventEmitter(), {
    map: { members: [self] },
    state: "open",
    config: { leaseMs: 3_000 },
    leaseLeftMs: 3_000,
    departed: () => departed,
    peers: { self, handle: (_kind: number, handler: typeof serve) => (serve = handler) },
    relay: { handle() {} },
  });
  const sponsor = new Sponsor(ring as never, runtime);
  const renew = (appliedVersion = 0) => {
    let reply: Buffer;
    const from = { id: "r", incarnation: "r1" };
    serve({ from, payload: encodeRenewal(appliedVersion), reply: (bytes: Buffer) => (reply = bytes) });
    return decodeGrant(reply!);
  };
  return { departed, renew, ring, runtime, sponsor };
}

test("a lease ends before the sponsor's own, and a sponsor that has left grants none", () => {
  const { renew, ring } = start();
  expect(renew().leaseMs).toBe(500);
  ring.leaseLeftMs = 204;
  expect(renew().leaseMs).toBe(200);
  ring.state = "left";
  expect(renew().leaseMs).toBe(0);
});

test("a reader that was declared dead while its machine was suspended gets no lease", () => {
  const { departed, renew, ring } = start();
  departed.add("r1");
  ring.emit("clients");
  expect(renew().leaseMs).toBe(0);
});

test("a sponsor whose machine has resumed grants nothing until its old lease in the store has ended", async () => {
  const { renew, runtime } = start();
  await runtime.advance(10);
  vi.spyOn(runtime, "wallMs").mockImplementation(() => runtime.monotonicMs() + 2 ** 42);
  expect(renew().leaseMs).toBe(0);
  await runtime.advance(3_000);
  expect(renew().leaseMs).toBe(500);
});

test("notes are merged, and come with every lease until the reader has confirmed the last", async () => {
  const { renew, runtime, sponsor } = start();
  renew();
  await runtime.advance(200);
  expect(sponsor.add({ reader: "r1", sessions: [[7, 2]], partitions: [] })).toBe(310);
  const first = renew().notes!;
  sponsor.add({ reader: "r1", sessions: [[7, 1]], partitions: [3] });
  const { notes } = renew(first.version);
  expect(notes).toMatchObject({ sessions: [[7, 2]], partitions: [3] });
  expect(renew(notes!.version).notes).toBeUndefined();
});
