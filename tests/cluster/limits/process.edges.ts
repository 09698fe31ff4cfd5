/** Tests a node that runs out of operating system resources. */
import { connect, type Socket } from "node:net";
import { afterEach, expect, test } from "vitest";
import { Arena } from "../../support/edges/arena.ts";

let arena: Arena | undefined;

afterEach(async () => {
  await arena?.close();
  arena = undefined;
});

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

test("a node keeps serving when idle connections exhaust its file descriptors", async () => {
  const opened = await Arena.open([], ["sh", "-c", 'ulimit -n 600; exec "$@"', "sh"]);
  arena = opened;
  const [node] = opened.nodes;
  for (const port of [node!.httpPort, opened.redisPort(node!)]) {
    await opened.withstands("700 idle connections with 600 descriptors", async () => {
      const sockets: Socket[] = [];
      for (let i = 0; i < 700; i++) {
        const socket = connect({ port, host: "127.0.0.1" });
        socket.on("error", () => {});
        sockets.push(socket);
      }
      await pause(4_000);
      for (const socket of sockets) socket.destroy();
      await pause(500);
    });
  }
  expect(opened.nodes.every((each) => each.isRunning)).toBe(true);
});
