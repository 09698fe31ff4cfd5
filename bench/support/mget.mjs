/** A minimal Redis client that repeats a few MGETs and counts reply bytes instead of parsing them. */
import { connect } from "node:net";
import { closedLoop } from "./closed-loop.mjs";

/** A connection with one request in flight. */
class Connection {
  #socket;
  #leftBytes = 0;
  #answered;

  constructor(port) {
    this.#socket = connect({ port, host: "127.0.0.1", noDelay: true });
    this.#socket.on("data", ({ length }) => {
      this.#leftBytes -= length;
      if (this.#leftBytes === 0) this.#answered();
      else if (this.#leftBytes < 0) this.#answered(new Error("the reply is longer than the stored values"));
    });
    this.#socket.on("error", (error) => this.#answered(error));
  }

  ask(request, replyBytes, answered) {
    this.#leftBytes = replyBytes;
    this.#answered = answered;
    this.#socket.write(request);
  }

  close() {
    this.#socket.destroy();
  }
}

/** `keysAtOnce` keys in each MGET; all have values of `valueBytes`. */
export async function runMget(port, keys, { keysAtOnce, valueBytes, inFlight, seconds }) {
  const requests = [];
  for (let i = 0; i + keysAtOnce <= keys.length; i += keysAtOnce) {
    requests.push(requestOf(["MGET", ...keys.slice(i, i + keysAtOnce)]));
  }
  const replyBytes =
    `*${keysAtOnce}\r\n`.length + keysAtOnce * (`$${valueBytes}\r\n`.length + valueBytes + 2);
  const idle = Array.from({ length: inFlight }, () => new Connection(port));
  const all = [...idle];
  let next = 0;
  const issue = (done) => {
    const connection = idle.pop();
    connection.ask(requests[next++ % requests.length], replyBytes, (error) => {
      idle.push(connection);
      done(error);
    });
  };
  try {
    return await closedLoop(issue, inFlight, seconds);
  } finally {
    for (const connection of all) connection.close();
  }
}

function requestOf(words) {
  return Buffer.from(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`);
}
