import type { ServerResponse } from "node:http";
import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import { silentLog } from "../../telemetry/log.ts";
import { ResponseBatcher } from "./response-batcher.ts";

/** An outbox whose tick is ended manually by the test. */
function outboxOfOneTick(): { outbox: ResponseBatcher; endTick: () => void } {
  const soon: (() => void)[] = [];
  const runtime = { ...systemRuntime, soon: (fn: () => void) => void soon.push(fn) };
  const endTick = (): void => {
    for (const fn of soon.splice(0)) fn();
  };
  return { outbox: new ResponseBatcher(runtime, silentLog), endTick };
}

const response = (destroyed: string[] = []): ServerResponse =>
  ({ destroy: () => destroyed.push("destroyed") }) as unknown as ServerResponse;

test("the responses of one tick are sent together and in order at its end", () => {
  const { outbox, endTick } = outboxOfOneTick();
  const sent: string[] = [];
  const send = (_res: ServerResponse, status: number, body: string): void => void sent.push(status + body);
  outbox.add(response(), 200, "a", send);
  outbox.add(response(), 404, "b", send);
  expect(sent).toEqual([]);
  endTick();
  expect(sent).toEqual(["200a", "404b"]);
  outbox.add(response(), 200, "c", send);
  endTick();
  expect(sent).toEqual(["200a", "404b", "200c"]);
});

test("a response that fails to send closes only its own connection", () => {
  const { outbox, endTick } = outboxOfOneTick();
  const destroyed: string[] = [];
  const sent: string[] = [];
  const broken = (): void => {
    throw new Error("headers were sent already");
  };
  outbox.add(response(destroyed), 200, "", broken);
  outbox.add(response(), 200, "b", (_res, _status, body) => void sent.push(body));
  endTick();
  expect(destroyed).toEqual(["destroyed"]);
  expect(sent).toEqual(["b"]);
});
