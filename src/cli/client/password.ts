/** Reads a password from a terminal, without echo, or from a pipe. */

import { readFileSync } from "node:fs";
import { toUtf8 } from "../../input/text-file.ts";
import { passwordBytesMax } from "../../users/password.ts";
import { CommandError } from "../args/command-error.ts";
import { secretIn } from "../args/environment.ts";
import type { Terminal } from "../terminal/terminal.ts";

const enter = new Set(["\r", "\n", "\x04"]);
const interrupt = "\x03";
const erase = new Set(["\x7f", "\b"]);

/**
 * Reads the first line of standard input. On a terminal, prompts for the password, twice if `isNew`. Throws a
 * {@link CommandError}.
 */
export async function askPassword(terminal: Terminal, question: string, isNew = false): Promise<Buffer> {
  if (!terminal.stdin.isTTY) return await firstLine(terminal.stdin);
  const password = await promptHidden(terminal, question);
  if (isNew && password !== (await promptHidden(terminal, "Repeat password: "))) {
    throw new CommandError("The passwords don't match.", 1);
  }
  return Buffer.from(password);
}

async function firstLine(stdin: NodeJS.ReadStream): Promise<Buffer> {
  let received: Buffer = Buffer.alloc(0);
  let text = received;
  for await (const chunk of stdin as AsyncIterable<Buffer>) {
    received = Buffer.concat([received, chunk]);
    text = toUtf8(received);
    // Stop reading once the password is certain to be too long.
    if (text.includes("\n") || text.length > passwordBytesMax + 2) break;
  }
  const end = text.indexOf("\n");
  const line = end === -1 ? text : text.subarray(0, end);
  return line.at(-1) === 0x0d ? line.subarray(0, -1) : line;
}

/** Prompts for a line without echoing it. */
function promptHidden({ stdin, stderr }: Terminal, question: string): Promise<string> {
  return new Promise((resolve, reject) => {
    let password = "";
    const end = (): void => {
      stdin.off("data", take);
      stdin.setRawMode(false);
      stdin.pause();
      stderr.write("\n");
    };
    const take = (bytes: Buffer): void => {
      for (const character of bytes.toString("utf8")) {
        if (character === interrupt) {
          end();
          reject(new CommandError("Nothing was changed.", 1));
          return;
        }
        if (enter.has(character)) {
          end();
          resolve(password);
          return;
        }
        password = erase.has(character) ? [...password].slice(0, -1).join("") : password + character;
      }
    };
    // Turn echo off before prompting, so that input typed immediately is hidden too.
    stdin.setRawMode(true);
    stdin.on("data", take);
    stdin.resume();
    stderr.write(question);
  });
}

/** Reads RINGCACHE_USER_FILE for each request, so that a long command survives a rotation. */
export function followUser(path: string, first: string): () => string {
  let user = first;
  return () => {
    try {
      const next = secretIn("user", path, readFileSync(path));
      if (next.includes(":")) user = next;
    } catch {
      // The file is being replaced. If the previous password is no longer valid, the node says so.
    }
    return user;
  };
}
