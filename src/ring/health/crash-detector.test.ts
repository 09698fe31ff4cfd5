import { beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { thisRelease } from "../../config/release.ts";
import type { Presence, StoreEndpoint } from "../../coordination/coordination.ts";
import type { LinkEvent, RequestHandler } from "../../peers/messages.ts";
import type { ProbeResult } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { CrashDetector } from "./crash-detector.ts";

const b = member("b");
const c = member("c");

let runtime: ManualRuntime;
let presence: Presence;
let endpoint: StoreEndpoint;
/** What c says of b, and through which server. */
let elsewhere: { presence: Presence; server: string };
let probed: ProbeResult;
let mayLackPresence: boolean;
let isAwaited: boolean;
let dead: string[];
let lines: string[];
let crashDetector: CrashDetector;
/** The handler for other members' presence queries. */
let asked: RequestHandler;

function member(id: string): Member {
  return {
    id,
    incarnation: `${id}1`,
    host: "10.0.0.7",
    port: 7,
    http: "",
    zone: "",
    leaving: false,
    dead: "",
  };
}

beforeEach(() => {
  runtime = new ManualRuntime();
  presence = "present";
  endpoint = { server: "one", isOnly: true };
  elsewhere = { presence: "absent", server: "two" };
  probed = "refused";
  mayLackPresence = false;
  isAwaited = false;
  dead = [];
  lines = [];
  const note = ({ event }: { event: string }, message: string): void =>
    void lines.push(`${event}: ${message}`);
  const log: Log = { debug: note, info: note, warn: note, error: note };
  crashDetector = new CrashDetector({
    ...{ runtime, log, clusterName: "p" },
    coordination: {
      name: "NATS",
      seek: async (name) => (name === "p-b1" ? presence : "present"),
      get mayLackPresence() {
        return mayLackPresence;
      },
      get endpoint() {
        return endpoint;
      },
    },
    address: { host: "10.0.0.7", port: 9 },
    peers: {
      probe: async () => probed,
      handle: (_kind, handler) => {
        asked = handler;
      },
      requestPromise: async () => Buffer.from(JSON.stringify(elsewhere)),
    },
    isAwaited: () => isAwaited,
  });
  crashDetector.on("dead", ({ id }) => void dead.push(id));
});

async function known(): Promise<void> {
  crashDetector.setMembers([b, c]);
  await runtime.advance(10);
}

function tell(...events: LinkEvent[]): void {
  for (const event of events) crashDetector.linkEvent(b, event);
}

test.each(["refused", "replaced"] as const)(
  "a crash is proven within 70 ms if the address is reported as %s",
  async (how) => {
    await known();
    presence = "absent";
    tell("up", "closed", "down", how);
    await runtime.advance(40);
    expect(dead).toEqual([]);
    await runtime.advance(30);
    expect(dead).toEqual(["b"]);
    tell(how);
    expect(dead).toEqual(["b", "b"]);
    expect(lines).toEqual(["peer-process-gone: the process of b is gone"]);
  },
);

test.each([false, true])(
  "the crash of a node on its own thread is proven only after its near cache has lapsed (isLocal: %s)",
  async (isLocal) => {
    endpoint = { ...endpoint, isLocal };
    crashDetector.setMembers([{ ...b, about: { ...thisRelease, lingersMs: 510 } }, c]);
    await runtime.advance(10);
    presence = "absent";
    tell("up", "closed", "down", "refused");
    await runtime.advance(505);
    expect(dead).toEqual([]);
    await runtime.advance(80);
    expect(dead).toEqual(["b"]);
  },
);

test("a store without presence detection never proves the crash of a member whose lease may be valid", async () => {
  await known();
  [presence, mayLackPresence] = ["unknown", true];
  tell("up", "closed", "down");
  for (let second = 0; second < 150; second++) {
    tell("refused");
    await runtime.advance(1_000);
  }
  expect(dead).toEqual([]);
});

test("a crash is proven regardless of the order of link events", async () => {
  await known();
  presence = "absent";
  tell("up", "down", "refused", "closed");
  await runtime.advance(100);
  expect(dead).toEqual(["b"]);
});

test("refused connections prove no crash without a clean close", async () => {
  await known();
  presence = "absent";
  tell("up", "down", "refused", "refused");
  await runtime.advance(5_000);
  expect(dead).toEqual([]);
});

test("a clean close that the link outlived is no evidence of a later crash", async () => {
  await known();
  tell("up", "closed");
  await runtime.advance(5_000);
  presence = "absent";
  tell("down", "refused");
  await runtime.advance(1_000);
  expect(dead).toEqual([]);
});

test("a clean close is discarded as evidence if the member answers afterwards", async () => {
  await known();
  tell("up", "down", "replaced", "closed");
  await runtime.advance(100);
  presence = "absent";
  tell("replaced");
  await runtime.advance(5_000);
  expect(dead).toEqual([]);
});

test("on this machine, a refused connection and an absence prove a crash although the links were reset", async () => {
  endpoint = { ...endpoint, isLocal: true };
  await known();
  presence = "absent";
  tell("up", "down", "refused");
  await runtime.advance(1);
  expect(dead).toEqual(["b"]);
});

describe("a member that this node has never had a link to", () => {
  test.each([
    { isLocal: true, seen: "absent", port: "refused", expected: ["b"] },
    { isLocal: false, seen: "absent", port: "refused", expected: [] },
    { isLocal: true, seen: "unknown", port: "refused", expected: [] },
    { isLocal: true, seen: "present", port: "refused", expected: [] },
    { isLocal: true, seen: "absent", port: "silent", expected: [] },
    { isLocal: true, seen: "absent", port: "replaced", expected: [] },
  ] as const)(
    "with isLocal $isLocal, presence $seen and port $port, the dead members are $expected",
    async (given) => {
      endpoint = { ...endpoint, isLocal: given.isLocal };
      presence = given.seen;
      probed = given.port;
      await known();
      await runtime.advance(5_000);
      expect(dead).toEqual(given.expected);
    },
  );

  test("is dead if it is absent from this machine and this node has its port", async () => {
    endpoint = { ...endpoint, isLocal: true };
    presence = "absent";
    probed = "replaced";
    expect(await crashDetector.hasExited({ ...b, port: 9 })).toBe(true);
    expect(dead).toEqual(["b"]);
  });
});

describe("a silent member whose links this node didn't see close", () => {
  const look = async (event: LinkEvent, seconds: number): Promise<void> => {
    for (let i = 0; i < seconds; i++) {
      tell(event);
      await runtime.advance(1_000);
    }
  };

  beforeEach(async () => {
    presence = "absent";
    crashDetector.setMembers([{ ...b, dead: "silent" }, c]);
    await runtime.advance(10);
  });

  test("is dead after two minutes of refused connections and absence from the store", async () => {
    await look("refused", 110);
    expect(dead).toEqual([]);
    await look("refused", 15);
    expect(dead).toContain("b");
  });

  test.each([
    ["its address was briefly unresponsive", () => tell("down")],
    ["it responded briefly", () => tell("up", "down")],
    ["the store reported it present or unknown", () => (presence = "unknown")],
  ])("gets another two minutes if %s", async (_, happens) => {
    await look("refused", 110);
    happens();
    await look("refused", 1);
    presence = "absent";
    await look("refused", 110);
    expect(dead).toEqual([]);
  });

  test("is dead after two minutes of refused connections if the store has no presence detection", async () => {
    [presence, mayLackPresence] = ["unknown", true];
    await look("refused", 110);
    expect([dead, crashDetector.isMissing(b)]).toEqual([[], true]);
    await look("refused", 15);
    expect(dead).toContain("b");
  });

  test("isn't counted as missing while this node is paused", async () => {
    await look("refused", 10);
    await runtime.advance(200_000);
    await look("refused", 10);
    expect(dead).toEqual([]);
  });

  test("isn't dead while its lease may hold", async () => {
    crashDetector.setMembers([b, c]);
    await look("refused", 300);
    expect(dead).toEqual([]);
  });
});

test("absence is no evidence for a member that never answered through the store, and a warning is logged", async () => {
  presence = "absent";
  await known();
  tell("up", "closed", "refused");
  await runtime.advance(5_000);
  expect(dead).toEqual([]);
  expect(lines).toEqual([expect.stringMatching(/^presence-unknown: b can't be probed/)]);
});

test("a crash is detected for a member that was slow to answer its first presence probe", async () => {
  presence = "unknown";
  await known();
  await runtime.advance(900);
  presence = "present";
  await runtime.advance(200);
  presence = "absent";
  tell("up", "closed", "refused");
  await runtime.advance(100);
  expect(dead).toEqual(["b"]);
});

test("no crash is proven while the store doesn't answer, and the next refused connection retries", async () => {
  await known();
  presence = "unknown";
  tell("up", "closed", "refused");
  await runtime.advance(5_000);
  expect(dead).toEqual([]);
  presence = "absent";
  tell("refused");
  await runtime.advance(100);
  expect(dead).toEqual(["b"]);
});

test("a member that answers through the store is alive despite refused connections, and one warning is logged", async () => {
  await known();
  for (let attempt = 0; attempt < 20; attempt++) {
    tell("closed", "refused");
    await runtime.advance(1_000);
  }
  expect(dead).toEqual([]);
  const sentence =
    "b is alive, but nothing is listening at its advertised address 10.0.0.7:7: check its --advertise and any firewalls between the nodes";
  expect(crashDetector.suspicions()).toEqual([sentence]);
  expect(lines).toEqual([`address-suspected: ${sentence}`]);
  tell("up");
  expect(crashDetector.suspicions()).toEqual([]);
});

test("a member that reconnects to the store within 50 ms isn't declared dead", async () => {
  await known();
  presence = "absent";
  tell("up", "closed", "refused");
  await runtime.advance(35);
  presence = "present";
  await runtime.advance(5_000);
  expect(dead).toEqual([]);
});

test.each([
  ["a member on another server also reports it absent", "absent", "two", ["b"]],
  ["the other members use the same server", "absent", "one", []],
  ["a member on another server reports it present", "present", "two", []],
  ["a member on another server reports unknown", "unknown", "two", []],
] as const)("with several servers: %s", async (_, said, server, expected) => {
  endpoint = { server: "one", isOnly: false };
  elsewhere = { presence: said, server };
  await known();
  presence = "absent";
  tell("up", "closed", "refused");
  await runtime.advance(1_000);
  expect(dead).toEqual(expected);
});

test.each(["", "a b", "\0", "x".repeat(300)])(
  "a presence query with an invalid incarnation is answered with unknown: %j",
  (name) => {
    const replies: string[] = [];
    const reply = (bytes: Uint8Array): void => void replies.push(Buffer.from(bytes).toString());
    asked({ from: c, payload: Buffer.from(name), reply, hasRoom: () => true });
    expect(replies).toEqual(['{"presence":"unknown","server":"one"}']);
  },
);

describe.each([false, true])(
  "a member that leaves the map before its crash is proven (isLocal: %s)",
  (isLocal) => {
    beforeEach(async () => {
      endpoint = { ...endpoint, isLocal };
      await known();
      presence = "absent";
      isAwaited = true;
      tell("up", "closed", "down");
    });

    test("is probed until it is proven dead, if partitions wait for it", async () => {
      probed = "silent";
      crashDetector.setMembers([c]);
      await runtime.advance(50);
      expect(dead).toEqual([]);
      probed = "refused";
      await runtime.advance(100);
      expect(dead).toEqual(["b"]);
    });

    test.each([
      ["nothing waits for it", () => (isAwaited = false)],
      ["its address answers", () => (probed = "alive")],
      ["it answers through the store", () => (presence = "present")],
    ])("is not reported if %s", async (_, arrange) => {
      arrange();
      crashDetector.setMembers([c]);
      await runtime.advance(10_000);
      expect(dead).toEqual([]);
    });
  },
);
