/** Sends the same commands to Valkey and, through several nodes, to ringcache, and compares what the servers push. */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { Argument, Node } from "../../support/redis/resp.ts";
import { dataSequences, keys } from "../commands/random-commands.ts";
import { PushClient } from "./push-client.ts";

export interface PushStep {
  readonly args: readonly Argument[];
  readonly connection: number;
  /** A transaction or script also publishes a message. */
  readonly form: "plain" | "transaction" | "script";
}

export const pushSequences: fc.Arbitrary<PushStep[]> = dataSequences.chain((steps) =>
  fc.tuple(
    ...steps.map(({ args }) =>
      fc.record({
        args: fc.constant(args),
        connection: fc.nat(3),
        form: fc.constantFrom<PushStep["form"]>("plain", "plain", "transaction", "script"),
      }),
    ),
  ),
);

const modes = ["", " NOLOOP", " OPTIN", " BCAST"];
const script =
  "local reply = redis.pcall(unpack(ARGV, 2)) redis.call('publish', 'news', ARGV[1]) return reply";

/** No key lives to expire here. Valkey says `expired` for an expiry in the past, where Redis says `del`. */
function eventOf(message: string): string {
  return message === "expired" ? "del" : message;
}

/** One server's connections: a subscriber and a tracking client on each of four ports. */
export class Side {
  readonly subscribers: readonly PushClient[];
  readonly clients: readonly PushClient[];
  #published = 0;

  static async open(ports: readonly number[]): Promise<Side> {
    return new Side(
      await Promise.all(
        ports.map((port) => PushClient.open(port, "PSUBSCRIBE __keyspace@*", "SUBSCRIBE news")),
      ),
      await Promise.all(ports.map((port, i) => PushClient.open(port, `CLIENT TRACKING ON${modes[i]}`))),
    );
  }

  private constructor(subscribers: readonly PushClient[], clients: readonly PushClient[]) {
    this.subscribers = subscribers;
    this.clients = clients;
  }

  /** Every client reads all keys first, so that each change must cause invalidations. */
  async execute({ args, connection, form }: PushStep): Promise<Node> {
    for (const { invalidated } of this.clients) invalidated.length = 0;
    await Promise.all(
      this.clients.flatMap((one) => [one.run("CLIENT CACHING YES"), one.ask(["EXISTS", ...keys])]),
    );
    const client = this.clients[connection]!;
    if (form === "plain") return client.ask(args);
    const message = String(this.#published++);
    if (form === "script") return client.ask(["EVAL", script, "0", message, ...args]);
    const [, , [, reply]] = await Promise.all([
      client.run("MULTI"),
      client.ask(args),
      client.run(`PUBLISH news ${message}`, "EXEC"),
    ]);
    return reply!.elements?.[0] ?? reply!;
  }

  /** Waits for the events so far, which precede the confirmation of a keyspace subscription's end. */
  async settle(): Promise<void> {
    await Promise.all(this.subscribers.map((one) => one.run("UNSUBSCRIBE __keyspace@0__:none")));
    await Promise.all(this.clients.map((one) => one.run("PING")));
  }

  /** Each subscriber's messages since the last call, by channel: events are ordered only per key. */
  takeMessages(): Record<string, string[]>[] {
    return this.subscribers.map(({ messages }) => {
      const byChannel: Record<string, string[]> = {};
      for (const [channel, message] of messages.splice(0))
        byChannel[channel] = [...(byChannel[channel] ?? []), eventOf(message)];
      return byChannel;
    });
  }

  close(): void {
    for (const { socket } of [...this.subscribers, ...this.clients]) socket.destroy();
  }
}

/** Messages and events must be the same. Invalidations must include Valkey's. */
export async function playPushes(steps: readonly PushStep[], expected: Side, actual: Side): Promise<void> {
  const sides = [expected, actual];
  await Promise.all(sides.map((side) => side.clients[0]!.run("FLUSHALL")));
  await expected.settle();
  for (const step of steps) {
    const replies = await Promise.all(sides.map((side) => side.execute(step)));
    await Promise.all(sides.map((side) => side.settle()));
    const [wanted, got] = sides.map((side) => side.takeMessages());
    const what = `${step.form}: ${step.args
      .slice(0, 9)
      .map((arg) => JSON.stringify(String(arg).slice(0, 20)))
      .join(" ")}`;
    // Replies follow Redis rather than Valkey, and have their own tests. After a difference, the data may differ too.
    if ((replies[0]!.type === "-") !== (replies[1]!.type === "-")) return;
    // A script or transaction that exceeds a limit is rolled back, with its message.
    if (/maximum allowed size/.test(replies[1]!.text ?? "")) return;
    expect(got, what).toEqual(wanted);
    for (const [i, client] of actual.clients.entries()) {
      const { invalidated } = client;
      const missing = (): unknown[] =>
        invalidated.includes(null)
          ? []
          : expected.clients[i]!.invalidated.filter((key) => !invalidated.includes(key));
      await client.until(() => missing().length === 0);
      expect(missing(), `TRACKING ON${modes[i]}, ${what}`).toEqual([]);
    }
  }
}
