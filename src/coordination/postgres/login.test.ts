import { EventEmitter } from "node:events";
import { expect, test, vi } from "vitest";
import { Login } from "./login.ts";
import { parsePostgresUrl } from "./url.ts";

test.each([
  ["", { remoteAddress: "192.0.2.1" }, false],
  ["sslmode=disable", { remoteAddress: "192.0.2.1" }, true],
  ["sslmode=require", { encrypted: true, authorized: true }, true],
])("with %j, a server at %j may ask for the plain password: %s", (query, stream, isAllowed) => {
  const target = parsePostgresUrl(`postgres://app:secret@db/app?${query}`);
  const messages = Object.assign(new EventEmitter(), { stream });
  const abort = vi.fn();
  new Login(target, target.servers[0]!).follow(messages, false, abort);
  messages.emit("authenticationCleartextPassword");
  expect(abort).toHaveBeenCalledTimes(isAllowed ? 0 : 1);
});
