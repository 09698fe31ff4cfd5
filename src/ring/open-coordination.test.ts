import { expect, test } from "vitest";
import { createCache } from "../library/create-cache.ts";
import { defaultPeerTls } from "./open-coordination.ts";

test.each([
  ["folder", "", "", "off"],
  ["folder", "localhost", "::1", "off"],
  ["folder", "10.0.0.7", "", "secret"],
  ["folder", "", "0.0.0.0", "secret"],
  ["nats", "127.0.0.1", "", "secret"],
  ["postgres", "", "", "secret"],
] as const)(
  "with %s, advertising %j and listening on %j, peer TLS is %s",
  (kind, advertiseHost, peerHost, mode) => {
    const address = kind === "folder" ? { kind, path: "/a" } : { kind, url: "" };
    expect(defaultPeerTls(address, { advertiseHost, peerHost })).toBe(mode);
  },
);

test.each([
  [{ coordination: "" }, "it is empty"],
  [{ coordination: new URL("mysql://root:hunter2@localhost") }, "mysql:// is not supported"],
  [{ coordination: { password: "hunter2" } }, "not a value of type object"],
  [{ coordination: "nats://a b" }, "not a NATS URL"],
])("the options %j are refused at once, also for a background join", async (options, cause) => {
  for (const join of ["wait", "background"]) {
    const error = await createCache({ ...options, join } as never).catch((thrown) => thrown);
    expect(error).toMatchObject({ code: "OPTION_INVALID", message: expect.stringContaining(cause) });
    expect(error.message).not.toContain("hunter2");
  }
});
