/** Redis clients that subscribe and publish numbered messages. They never reconnect, which would hide a loss. */
import { Redis } from "ioredis";
import { expect } from "vitest";

export interface Subscriber {
  readonly client: Redis;
  readonly messages: string[];
}

export interface Stream {
  /** Resolves once that many further messages have been published. */
  advance(count: number): Promise<void>;
  /** Resolves with the messages whose PUBLISH was answered. */
  stop(): Promise<string[]>;
}

export class PubSubClients {
  readonly #clients: Redis[] = [];

  connect(port: number, host = "127.0.0.1"): Redis {
    const client = new Redis(port, host, { retryStrategy: () => null, enableReadyCheck: false });
    client.on("error", () => {});
    this.#clients.push(client);
    return client;
  }

  async subscribe(port: number, channel: string, host?: string): Promise<Subscriber> {
    const client = this.connect(port, host);
    const messages: string[] = [];
    client.on("message", (_, message) => messages.push(message));
    await client.subscribe(channel);
    return { client, messages };
  }

  /** Publishes `NAME:0`, `NAME:1` and so on, in small pipelines. */
  stream(port: number, channel: string, name: string, host?: string): Stream {
    const client = this.connect(port, host);
    const published: string[] = [];
    let isStopped = false;
    const running = (async (): Promise<void> => {
      while (!isStopped) {
        const messages = numbered(name, 4, published.length);
        await Promise.all(messages.map((message) => client.publish(channel, message)));
        published.push(...messages);
        await new Promise((resolve) => setTimeout(resolve, 2));
      }
    })();
    running.catch(() => {});
    return {
      async advance(count) {
        const wanted = published.length + count;
        await Promise.race([running, expect.poll(() => published.length).toBeGreaterThanOrEqual(wanted)]);
      },
      async stop() {
        isStopped = true;
        await running;
        return published;
      },
    };
  }

  close(): void {
    for (const client of this.#clients.splice(0)) client.disconnect();
  }
}

export function numbered(name: string, count: number, first = 0): string[] {
  return Array.from({ length: count }, (_, i) => `${name}:${first + i}`);
}

/** Each subscriber gets exactly these numbered messages of each publisher, in that order. */
export async function expectReceived(
  subscribers: readonly Subscriber[],
  ...published: readonly (readonly string[])[]
): Promise<void> {
  for (const { messages } of subscribers) {
    for (const expected of published) {
      const prefix = expected[0]!.replace(/\d+$/, "");
      await expect.poll(() => messages.includes(expected.at(-1)!), { message: expected.at(-1)! }).toBe(true);
      expect(messages.filter((message) => message.startsWith(prefix))).toEqual(expected);
    }
  }
}
