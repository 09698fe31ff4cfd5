const { deepStrictEqual, ok, rejects } = process.getBuiltinModule("node:assert");
const { setTimeout: sleep } = process.getBuiltinModule("node:timers/promises");
const { inspect } = process.getBuiltinModule("node:util");

/** If a query cache is attached, repeats `read` until all of its statements are hits. Every result must equal the first. */
exports.untilCached = async (read) => {
  const first = await read();
  const deadlineMs = Date.now() + 10_000;
  while (globalThis.queries) {
    const before = queries.status().attached;
    deepStrictEqual(await read(), first);
    const { calls, hits } = queries.status().attached;
    if (hits > before.hits && hits - before.hits === calls - before.calls) break;
    ok(Date.now() < deadlineMs, `not cached: ${JSON.stringify(queries.status(), null, 2)}`);
    await sleep(10);
  }
  return first;
};

/** Prints what each step reads. `read` returns category 1 with its products, and `write` sets the price of product 7. */
exports.run = async ({ db, read, write, transaction, close }) => {
  const shown = async (on) => inspect(await read(on), { depth: 6 });
  const cached = () => exports.untilCached(() => shown(db));
  const seen = { first: await cached() };
  const rolledBack = transaction(async (tx) => {
    await write(tx, 11);
    seen.inside = await shown(tx);
    seen.outside = await cached();
    throw new Error("roll back");
  });
  await rejects(rolledBack, /roll back/);
  seen.rolledBack = await cached();
  await transaction((tx) => write(tx, 12));
  seen.committed = await cached();
  await write(db, 10);
  seen.written = await cached();
  await close();
  console.log(JSON.stringify(seen));
};
