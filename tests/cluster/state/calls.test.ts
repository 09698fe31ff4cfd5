/** Calls to a key's owner: their order, their turns and their errors. */
import { deepStrictEqual } from "node:assert";
import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, expectTypeOf, test } from "vitest";
import { type JoinRingOptions, joinRing, type Ring, slotOf } from "../../../src/ring/index.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { ask } from "../../support/command.ts";
import { balanced, gate, join, keys, newCluster, useNats } from "./counters.ts";

useNats();

async function pair(
  options: JoinRingOptions = {},
): Promise<{ a: Ring; b: Ring; here: string; there: string }> {
  const cluster = newCluster();
  const a = await join({ ...cluster, ...options, node: "a" });
  const b = await join({ ...cluster, ...options, node: "b" });
  await balanced(a, b);
  await a.waitForPartitions();
  return { a, b, here: keys.find((key) => a.ownsKey(key))!, there: keys.find((key) => b.ownsKey(key))! };
}

test("handlers are served from the moment of the join", async () => {
  const options = {
    ...newCluster(),
    handlers: { node: (_: undefined, { ring }: { ring: Ring }) => ring.nodeId },
  };
  const first = await join({ ...options, node: "a" });
  const joining = join({ ...options, node: "b" });
  const nodes = new Set<unknown>();
  while (nodes.size < 2)
    for (const node of await Promise.all(keys.map((key) => first.callOwner(key, "node")))) nodes.add(node);
  await joining;
});

test("a member without handlers gets no keys while one with handlers stays", async () => {
  const cluster = newCluster();
  const service = await join({ ...cluster, handlers: { ping: () => "pong" } });
  const script = await join(cluster);
  await script.bindToProcess();
  await script.rebalance();
  expect(await Promise.all(keys.map((key) => script.callOwner(key, "ping")))).toEqual(keys.map(() => "pong"));
  await service.close();
  await balanced(script);
});

test.each(["handle", "handlers"])(
  "unawaited calls of %s start in order per key while partitions move",
  async (api) => {
    const cluster = newCluster();
    const started = new Map<string, number[]>();
    const note = ({ id, number }: { id: string; number: number }) => {
      started
        .set(id, started.get(id) ?? [])
        .get(id)!
        .push(number);
      return number % 7 === 0 ? sleep(1) : undefined;
    };
    const member = async () => {
      const hooks = { onOwn: () => sleep(20), onRelease: () => sleep(20) };
      const ring = await join({ ...cluster, ...hooks, ...(api === "handlers" && { handlers: { note } }) });
      if (api === "handle") ring.handle("note", note);
      return ring;
    };
    const first = await member();
    const client = await join({ ...cluster, role: "client" });
    const calls: Promise<unknown>[] = [];
    let rounds = 0;
    const timer = setInterval(() => {
      // A large payload travels in parts, which small ones mustn't overtake.
      const padding = rounds % 50 === 0 ? "x".repeat(200_000) : "";
      for (const ring of [first, client])
        for (const key of keys.slice(0, 20))
          calls.push(ring.callOwner(key, "note", { id: `${ring.nodeId} ${key}`, number: rounds, padding }));
      rounds++;
    }, 5);
    try {
      const [second, third] = [await member(), await member()];
      await balanced(first, second, third);
      await second.close();
      await third.close();
    } finally {
      clearInterval(timer);
    }
    await Promise.all(calls);
    expect(started.size).toBe(40);
    for (const numbers of started.values())
      expect(numbers).toEqual(Array.from({ length: rounds }, (_, i) => i));
  },
);

test("handlers take turns per key, while other keys and handle() run concurrently", async () => {
  const running = new Map<string, number>();
  const most = new Map<string, number>();
  const work = async (...names: string[]) => {
    for (const name of names) running.set(name, (running.get(name) ?? 0) + 1);
    for (const name of names) most.set(name, Math.max(most.get(name) ?? 0, running.get(name)!));
    await sleep(50);
    for (const name of names) running.set(name, running.get(name)! - 1);
  };
  const { a, b, here, there } = await pair({
    handlers: { work: (_: undefined, { key }) => work(key, "all") },
  });
  a.handle("free", () => work("free"));
  await Promise.all([a, b, a, b].flatMap((ring) => [here, there].map((key) => ring.callOwner(key, "work"))));
  await Promise.all([1, 2, 3].map(() => a.callOwner(here, "free")));
  expect(Object.fromEntries(most)).toEqual({ [here]: 1, [there]: 1, all: 2, free: 3 });
});

test("a call that expires while it waits for its key never starts", async () => {
  const busy = gate();
  const started: number[] = [];
  const { a, here, there } = await pair({
    handlers: { work: (n: number) => started.push(n) && busy.opened },
  });
  const first = [here, there].map((key) => a.callOwner(key, "work", 1, 60_000));
  for (const key of [here, there])
    await expect(a.callOwner(key, "work", 2, 1_000)).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
  await sleep(200);
  busy.open();
  await Promise.all([...first, a.callOwner(here, "work", 3), a.callOwner(there, "work", 3)]);
  expect(started.toSorted()).toEqual([1, 1, 3, 3]);
});

test("the calls that wait for one key are limited", async () => {
  const busy = gate();
  const ring = await join({ ...newCluster(), handlers: { work: (i: number) => i === 0 && busy.opened } });
  const calls = Array.from({ length: 65_537 }, (_, i) => ring.callOwner("hot", "work", i, 120_000));
  await expect(ring.callOwner("hot", "work")).rejects.toMatchObject({ code: "OVERLOADED", outcome: "none" });
  busy.open();
  await Promise.all(calls);
});

describe("a handler that calls the ring", () => {
  test("is refused on its own key, also through another key, but not once it has ended", async () => {
    let later: Promise<unknown> | undefined;
    const ring = await join({
      ...newCluster(),
      handlers: {
        async visit([next, ...rest]: string[], { ring }) {
          await sleep(1);
          return next === undefined ? "end" : ring.callOwner(next, "visit", rest);
        },
        schedule(_: undefined, { ring, key }) {
          later = sleep(10).then(() => ring.callOwner(key, "visit", []));
        },
      },
    });
    expect(await ring.callOwner("a", "visit", ["b", "c"])).toBe("end");
    for (const path of [["a"], ["b", "a"]])
      await expect(ring.callOwner("a", "visit", path)).rejects.toMatchObject({
        cause: { code: "CALL_REENTRANT" },
      });
    await ring.callOwner("a", "schedule");
    expect(await later).toBe("end");
  });

  test("waits for its turn on its own key if the call is detached", async () => {
    const order: string[] = [];
    const fired = gate();
    let later: Promise<unknown> | undefined;
    const ring = await join({
      ...newCluster(),
      handlers: {
        async schedule(_: undefined, { ring, key }) {
          setTimeout(() => {
            later = ring.callOwner(key, "ring", undefined, { detached: true });
            fired.open();
          });
          await fired.opened;
          order.push("schedule");
        },
        ring: () => order.push("ring"),
      },
    });
    await ring.callOwner("a", "schedule");
    await later;
    expect(order).toEqual(["schedule", "ring"]);
  });

  test.each([1, 4])("can't keep the owner of %i busy keys from draining", async (busyCount) => {
    const events: string[] = [];
    const { a, b } = await pair({
      log: { ...silentLog, warn: ({ event }) => void events.push(event) },
      onRelease() {},
      handlers: {
        outer: (busy: string, { ring }) => ring.callOwner(busy, "busy"),
        busy: (_: undefined, { ring, key }) =>
          sleep(10).then(() => ring.callOwner(`{${key}} inner`, "inner")),
        inner: () => sleep(5),
      },
    });
    const busy = keys.filter((key) => b.ownsKey(key)).slice(0, busyCount);
    let [isRunning, calls] = [true, 0];
    const callers = keys.filter((key) => a.ownsKey(key)).slice(0, 5 * busyCount);
    const loops = callers.map(async (key, i) => {
      for (; isRunning; calls++) await a.callOwner(key, "outer", busy[i % busyCount]);
    });
    await expect.poll(() => calls).toBeGreaterThan(20);
    await b.close();
    isRunning = false;
    await Promise.all(loops);
    expect(events).not.toContain("handler-slow");
  });

  test("ends during a drain, although it waits for a key whose handler calls the draining partition", async () => {
    const [isDraining, started] = [gate(), [] as string[]];
    const { a, b, here, there } = await pair({
      partitions: 2,
      handlers: {
        async visit([next, ...rest]: string[], { ring, key }) {
          started.push(key);
          if (key === here || key === there) await isDraining.opened;
          return next === undefined ? "end" : ring.callOwner(next, "visit", rest, "1m");
        },
      },
    });
    const calls = [
      a.callOwner(`{${here}} first`, "visit", [there, here], "1m"),
      a.callOwner(here, "visit", [`{${there}} last`], "1m"),
    ];
    await expect.poll(() => started.length).toBe(3);
    const drained = b.drain();
    await expect.poll(() => b.table.rows[b.partitionFor(there)]!.incoming).toBe("a");
    await sleep(200);
    isDraining.open();
    expect(await Promise.all([...calls, drained])).toEqual(["end", "end", undefined]);
  });

  test("reaches a partition that is draining, so that a move fails no call", async () => {
    const options: JoinRingOptions = {
      ...newCluster(),
      onRelease() {},
      handlers: {
        outer: (next: string, { ring }) => sleep(20).then(() => ring.callOwner(next, "inner")),
        inner: () => sleep(5),
      },
    };
    const first = await join(options);
    let isRunning = true;
    const loops = keys.slice(0, 64).map(async (key) => {
      while (isRunning) await first.callOwner(key, "outer", `${key} inner`);
    });
    const second = await join(options);
    await balanced(first, second);
    await second.close();
    isRunning = false;
    await Promise.all(loops);
  });

  test("may await close()", async () => {
    const handlers = { quit: (_: undefined, { ring }: { ring: Ring }) => ring.close() };
    const ring = await join({ ...newCluster(), requestDeadlineMs: 500, onRelease() {}, handlers });
    await expect(ring.callOwner("key", "quit")).rejects.toMatchObject({ outcome: "unknown" });
    await ring.close();
    expect(ring.state).toBe("closed");
  });
});

test("a long poll doesn't hold a move or later calls back: handle() still answers it, and handlers fail it", async () => {
  const polled = gate();
  let polls = 0;
  const poll = async () => {
    polls++;
    await polled.opened;
    return "answered";
  };
  const options = {
    requestDeadlineMs: 2_000,
    partitions: 2,
    whenHookFails: "continue",
    onRelease() {},
  } as const;
  const { a, b, there } = await pair({ ...options, handlers: { poll, ping: () => "pong" } });
  b.handle("watch", poll);
  const watching = a.callOwner(there, "watch", undefined, 60_000);
  const polling = a.callOwner(there, "poll", undefined, 60_000).catch((error) => error);
  await expect.poll(() => polls).toBe(2);
  await b.drain();
  expect(await polling).toMatchObject({ code: "DEADLINE_EXCEEDED", outcome: "unknown" });
  expect(await a.callOwner(there, "ping")).toBe("pong");
  polled.open();
  expect(await watching).toBe("answered");
});

describe("a call to one of handlers, on the caller's node and on another", () => {
  class Money {
    readonly #cents = 150;
    toJSON() {
      return `${this.#cents} cents`;
    }
  }
  class Room {
    readonly opened = new Date(5);
    readonly close = () => {};
    join() {}
  }
  const cycle: Record<string, unknown> = { list: [] };
  cycle.self = cycle;
  const clones = [
    { when: new Date(1), bytes: Uint8Array.of(1, 2), tags: new Set(["a"]), byId: new Map([[1n, [/a/gi]]]) },
    ...[
      cycle,
      new Date(2),
      Uint8Array.of(3),
      Buffer.of(4),
      [Float64Array.of(0.5), Buffer.of(5)],
      6n,
      -0,
      NaN,
    ],
    ...[
      { a: undefined },
      [undefined, Infinity],
      new RangeError("no"),
      new ArrayBuffer(2),
      "\ud83d",
      null,
      undefined,
    ],
    new DataView(new ArrayBuffer(3)),
    JSON.parse('{ "__proto__": { "a": 1 }, "b": [] }'),
  ].map((value) => [value, value]);
  const converted = [
    [
      { price: new Money(), url: new URL("http://a/b") },
      { price: "150 cents", url: "http://a/b" },
    ],
    [new Money(), "150 cents"],
    [{ toJSON: () => [new Date(1)] }, [new Date(1)]],
    [{ a: 1, method() {}, symbol: Symbol() }, { a: 1 }],
    [new Set([new Room()]), new Set([{ opened: new Date(5) }])],
    [new Proxy({ a: new Date(1) }, {}), { a: new Date(1) }],
  ];

  test("carries structured clones, and whatever JSON accepts", async () => {
    const cases = [...clones, ...converted];
    let received: unknown;
    const swap = ({ i, value }: { i: number; value: unknown }) => {
      received = value;
      return cases[i]![0];
    };
    const { a, here, there } = await pair({ handlers: { swap, echo: (value: unknown) => value } });
    for (const key of [here, there]) {
      for (const [i, [value, expected]] of cases.entries()) {
        const results = [
          await a.callOwner(key, "swap", { i, value }),
          received,
          await a.callOwner(key, "echo", value),
        ];
        for (const result of results) deepStrictEqual(result, expected);
      }
      const shared = {};
      const [one, other] = await a.callOwner<object[]>(key, "echo", [shared, shared]);
      expect(one).toBe(other);
      expect((await a.callOwner<Uint8Array>(key, "echo", Uint8Array.of(1, 2))).buffer.byteLength).toBe(2);
      for (const lost of [Promise.resolve(), new Headers(), [].values()])
        await expect(a.callOwner(key, "echo", { lost })).rejects.toMatchObject({ code: "FIELD_INVALID" });
      await expect(a.callOwner(key, "echo", () => {})).rejects.toMatchObject({ code: "FIELD_INVALID" });
      await expect(a.callOwner(key, "echo", [new Uint8Array(2 ** 27)])).rejects.toMatchObject({
        code: "VALUE_TOO_LARGE",
      });
    }
  });

  test("shares no object with the owner's state", async () => {
    const lists = new Map<string, number[]>();
    const { a, here, there } = await pair({
      handlers: {
        set: (list: number[], { key }) => sleep(1).then(() => void lists.set(key, list)),
        get: (_: undefined, { key }) => lists.get(key),
      },
    });
    for (const key of [here, there]) {
      const list = [1];
      const sets = [a.callOwner(key, "set", []), a.callOwner(key, "set", list)];
      list.push(2);
      await Promise.all(sets);
      (await a.callOwner<number[]>(key, "get")).push(3);
      expect(await a.callOwner(key, "get")).toEqual([1]);
    }
  });

  test("runs in no request's async context, like handle() and the hooks", async () => {
    const tenant = new AsyncLocalStorage<string>();
    const seen = new Set<string | undefined>();
    const note = async () => {
      seen.add(tenant.getStore());
      tenant.enterWith("an earlier handler");
      await sleep(1);
    };
    const options = { handlers: { note }, onOwn: note, onRelease: note };
    const { a, b, here, there } = await tenant.run("the first request", () => pair(options));
    for (const ring of [a, b]) ring.handle("free", note);
    const request = () =>
      Promise.all([
        a.broadcast("free"),
        ...[here, there].flatMap((key) => [a.callOwner(key, "note"), a.callOwner(key, "free")]),
      ]);
    await Promise.all(Array.from({ length: 20 }, (_, i) => tenant.run(`tenant ${i}`, request)));
    await tenant.run("the last request", () => b.close());
    expect([...seen]).toEqual([undefined]);
  });

  test("fails after the request deadline if the handler never ends, which the log and the status name", async () => {
    const messages: string[] = [];
    const log = { ...silentLog, warn: (_: object, message: string) => void messages.push(message) };
    const [cluster, hung] = [newCluster(), gate()];
    const handlers = { bid: () => hung.opened, read() {} };
    const { a, b, here, there } = await pair({ ...cluster, requestDeadlineMs: 1_000, log, handlers });
    for (const key of [here, there]) {
      await expect(a.callOwner(key, "bid")).rejects.toMatchObject({
        code: "DEADLINE_EXCEEDED",
        outcome: "unknown",
      });
      await expect(a.callOwner(key, "read")).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
    }
    await expect
      .poll(() => messages)
      .toEqual(Array(2).fill('the handler "bid" has been running for over 1000 ms, and blocks 1 key'));
    const { stdout } = await ask([
      "status",
      "--coordination",
      cluster.coordination,
      "--platform",
      cluster.platform,
    ]);
    expect(stdout).toMatch(/the handler "bid" of b has been running for \d+ s, and blocks 1 key/);
    expect(stdout).not.toContain("healthy");
    hung.open();
    await expect.poll(() => b.inside().warnings).toEqual([]);
  });
});

test("handle() gets JSON from another node, and the caller's own values on its node", async () => {
  const { a, b, here, there } = await pair();
  for (const ring of [a, b]) ring.handle("wrap", (value) => [value, typeof value]);
  const date = new Date(1);
  expect((await a.callOwner<unknown[]>(here, "wrap", date))[0]).toBe(date);
  expect(await a.callOwner(there, "wrap", date)).toEqual([date.toJSON(), "string"]);
  await expect(a.callOwner(there, "wrap", 1n)).rejects.toMatchObject({
    code: "FIELD_INVALID",
    outcome: "none",
  });
});

test("a timeout is milliseconds, a duration or options", async () => {
  const { a, b, here, there } = await pair({
    handlers: { wait: (ms: number) => sleep(ms, "done", { ref: false }) },
  });
  b.handle("ping", () => "pong");
  for (const timeout of [30_000, "30000" as never, "30s", { timeout: "30s" }, { timeout: 30 }, {}] as const) {
    for (const key of [here, there]) expect(await a.callOwner(key, "wait", 50, timeout)).toBe("done");
    expect(await a.call("b", "ping", undefined, timeout)).toBe("pong");
    expect(await a.broadcast("ping", undefined, timeout)).toContainEqual({
      node: "b",
      ok: true,
      payload: "pong",
    });
    await Promise.all([a.waitForNodes(2, timeout), a.rebalance(timeout)]);
  }
  for (const timeout of ["soon", NaN, { timeout: "soon" }, { timout: "5s" }, { detached: 1 }, new Date()])
    await expect(a.callOwner(here, "wait", 1, timeout as never)).rejects.toMatchObject({
      code: "OPTION_INVALID",
    });
  for (const [key, timeout] of [
    [here, "20ms"],
    [there, { timeout: "20ms" }],
  ] as const)
    await expect(a.callOwner(key, "wait", 3_000, timeout)).rejects.toMatchObject({
      code: "DEADLINE_EXCEEDED",
    });
});

test("an exception is HANDLER_FAILED with its fields in the cause, except that a local one of handle() is unchanged", async () => {
  const error = Object.assign(new RangeError("the room is full"), { code: "ROOM_FULL", status: 409 });
  const fail = () => Promise.reject(error);
  const { a, b, here, there } = await pair({
    handlers: { fail, forward: (key: string, { ring }) => ring.callOwner(key, "fail") },
  });
  for (const ring of [a, b]) ring.handle("free", fail);
  await expect(a.callOwner(here, "free")).rejects.toBe(error);
  for (const call of [
    () => a.callOwner(here, "fail"),
    () => a.callOwner(here, "forward", there),
    () => a.callOwner(there, "fail"),
    () => a.callOwner(there, "free"),
    () => a.call("b", "free"),
  ]) {
    await expect(call()).rejects.toMatchObject({
      ...{ code: "HANDLER_FAILED", outcome: "unknown", message: "the room is full" },
      cause: {
        code: "ROOM_FULL",
        name: "RangeError",
        message: "the room is full",
        status: 409,
        stack: error.stack,
      },
    });
  }
  for (const node of ["a", "b"])
    await expect(a.call(node, "fail")).rejects.toMatchObject({ code: "KEY_MISSING" });
  await expect(a.callOwner(Buffer.of(0xff), "fail")).rejects.toMatchObject({ code: "KEY_INVALID" });
});

test("an explicit timeout also applies locally, and the default doesn't limit handle()", async () => {
  const { a, b, here, there } = await pair({ requestDeadlineMs: 300 });
  const never = gate();
  for (const ring of [a, b])
    ring.handle("wait", async (ms?: number) => await (ms ? sleep(ms, "done") : never.opened));
  const timedOut = { code: "DEADLINE_EXCEEDED", outcome: "unknown" };
  for (const key of [here, there])
    await expect(a.callOwner(key, "wait", 0, 50)).rejects.toMatchObject(timedOut);
  for (const node of ["a", "b"]) await expect(a.call(node, "wait", 0, 50)).rejects.toMatchObject(timedOut);
  expect(await a.broadcast("wait", 0, 50)).toMatchObject([{ error: timedOut }, { error: timedOut }]);
  expect(await Promise.all([a.callOwner(here, "wait", 600), a.call("a", "wait", 600)])).toEqual([
    "done",
    "done",
  ]);
});

test.each(["callOwner", "call"] as const)(
  "16 loops that await %s on their own node let other nodes' calls through",
  async (method) => {
    const { a, b, here } = await pair();
    a.handle("ping", () => "pong");
    let isAnswered = false;
    let left = 50_000;
    const loops = Array.from({ length: 16 }, async () => {
      while (!isAnswered && left-- > 0) await a[method](method === "call" ? "a" : here, "ping");
    });
    await b.callOwner(here, "ping").then(() => (isAnswered = true));
    await Promise.all(loops);
    expect(left).toBeGreaterThan(0);
  },
);

test("a key that is neither a string nor bytes counts as its text", async () => {
  const { a } = await pair({ handlers: { key: (_: undefined, { key, partition }) => [key, partition] } });
  for (const key of [42, 42n, "42", Buffer.from("42"), { toString: () => "42" } as never]) {
    expect([a.partitionFor(key), slotOf(key)]).toEqual([31, 8000]);
    expect([a.nodeFor(key), a.ownsKey(key)]).toEqual([a.nodeForPartition(31), a.serves(31)]);
    expect(await a.callOwner(key, "key")).toEqual(["42", 31]);
  }
  expect(() => a.partitionFor({ id: 1 } as never)).toThrow("not an object");
  expect(() => a.partitionFor(undefined as never)).toThrow("a key can't be undefined");
});

test("callOwner is typed from handlers", async () => {
  const ring = await joinRing({
    ...newCluster(),
    handlers: { add: async (by: number) => by + 1, read: () => "text" },
  });
  ring.handle("other", () => true);
  expectTypeOf(await ring.callOwner("key", "add", 1)).toEqualTypeOf<number>();
  expectTypeOf(await ring.callOwner("key", "read")).toEqualTypeOf<string>();
  expectTypeOf(await ring.callOwner<boolean>("key", "other")).toEqualTypeOf<boolean>();
  expectTypeOf(ring).toExtend<Ring>();
  await ring.close();
  await expect(ring.callOwner("key", "read")).rejects.toMatchObject({ code: "CLOSED" });
});

test.each([
  [{ handlers: () => {} }, "handlers must be a plain object such as { add(by) {} }, not a function"],
  [
    {
      handlers: new (class {
        add() {}
      })(),
    },
    "handlers must be a plain object",
  ],
  [{ handlers: { add: 1 } }, "handlers.add must be a function, not 1"],
  [{ whenHookFails: "abort" }, 'whenHookFails must be one of continue, retry, not "abort"'],
])("joinRing rejects %o", async (options, message) => {
  await expect(joinRing(options as never)).rejects.toMatchObject({
    code: "OPTION_INVALID",
    message: expect.stringContaining(message),
  });
});
