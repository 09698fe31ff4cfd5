/** Hostile HTTP clients: expensive request bodies and unread responses. */
import { connect } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Arena } from "../support/edges/arena.ts";

const mib = 1024 * 1024;

let arena: Arena;

beforeAll(async () => {
  arena = await Arena.open();
});

afterAll(() => arena?.close());

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Resolves with the response's status line. */
function post(port: number, path: string, body: Buffer): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: "127.0.0.1" });
    const head = `POST ${path} HTTP/1.1\r\nhost: cache\r\ncontent-length: ${body.length}\r\nconnection: close\r\n\r\n`;
    let answer = "";
    socket.setEncoding("latin1").on("data", (text) => {
      answer += text;
    });
    socket.on("close", () =>
      answer === "" ? reject(new Error("no answer")) : resolve(answer.split("\r\n")[0]!),
    );
    // The request may be refused before its body has been sent completely.
    socket.on("error", () => {});
    socket.write(head);
    socket.write(body);
  });
}

test.each([
  ["lists in a list", "[],"],
  ["nested lists", "["],
  ["nested objects", '{"a":'],
  ["fields", '"a":1,'],
])("a JSON body that is expensive to parse (%s) doesn't delay other clients", async (title, chunk) => {
  await arena.withstands(`25 MB of JSON: ${title}`, async () => {
    const bomb = Buffer.alloc(25 * mib, chunk);
    const body = Buffer.concat([Buffer.from('{"key":"bomb","value":"v","more":['), bomb]);
    expect(await post(arena.nodes[0]!.httpPort, "/set", body)).toMatch(/ 4\d\d /);
    expect(await post(arena.nodes[0]!.httpPort, "/set", bomb)).toMatch(/ 4\d\d /);
  });
});

test("HTTP clients that don't read large responses stay within the buffer budget", async () => {
  const [node] = arena.nodes;
  await arena.withstands("80 HTTP clients that don't read 16 MiB", async () => {
    const body = Buffer.from(JSON.stringify({ key: "large", value: "l".repeat(16 * mib) }));
    expect(await post(node!.httpPort, "/set", body)).toMatch(/ 200 /);
    const sockets = Array.from({ length: 80 }, () => connect({ port: node!.httpPort, host: "127.0.0.1" }));
    for (const socket of sockets) {
      socket.on("error", () => {});
      socket.pause();
      socket.write("GET /get?key=large HTTP/1.1\r\nhost: cache\r\n\r\n");
    }
    await pause(4_000);
    for (const socket of sockets) socket.destroy();
  });
});
