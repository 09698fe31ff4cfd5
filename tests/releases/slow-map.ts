/** A proxy in front of NATS that can hold back the partition map, while member records and renewals still pass. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { onTestFinished } from "vitest";

/** The size of the first message from a NATS server, or 0 if it is incomplete. */
function messageSizeOf(input: Buffer): number {
  const lineEnd = input.indexOf("\r\n");
  if (lineEnd < 0) return 0;
  const payloadBytes = /^H?MSG .* (\d+)$/.exec(input.toString("latin1", 0, lineEnd))?.[1];
  const sizeBytes = lineEnd + 2 + (payloadBytes === undefined ? 0 : Number(payloadBytes) + 2);
  return sizeBytes <= input.length ? sizeBytes : 0;
}

/** Closed when the test ends. */
export async function startSlowMapProxy(natsUrl: string) {
  const { hostname, port } = new URL(natsUrl);
  const sockets = new Set<Socket>();
  let held: (() => void)[] | undefined;
  const server = createServer((near) => {
    const far = connect(Number(port), hostname);
    for (const socket of [near, far]) {
      sockets.add(socket);
      socket.on("error", () => {}).on("close", () => [near.destroy(), far.destroy()]);
    }
    near.pipe(far);
    let input = Buffer.alloc(0);
    far.on("data", (data: Buffer) => {
      input = Buffer.concat([input, data]);
      for (let sizeBytes = messageSizeOf(input); sizeBytes > 0; sizeBytes = messageSizeOf(input)) {
        const message = input.subarray(0, sizeBytes);
        input = input.subarray(sizeBytes);
        // The map's bucket is named in a message's subject, headers or payload.
        if (held !== undefined && message.includes("-ring")) held.push(() => near.write(message));
        else near.write(message);
      }
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    url: `nats://127.0.0.1:${(server.address() as AddressInfo).port}`,
    hold(): void {
      held = [];
    },
    release(): void {
      for (const send of held ?? []) send();
      held = undefined;
    },
  };
}
