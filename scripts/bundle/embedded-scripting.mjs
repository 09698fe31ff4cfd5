/** The bundler plugins that embed what a Redis server needs for scripts. */
import { deflateSync } from "node:zlib";
import { embedded } from "./embedded-text.mjs";
import { luaBinary } from "./lua-binary.mjs";
import { threadProgram } from "./script-thread.mjs";

/** Embedded rather than read from a file, because the first script needs it synchronously, even without free descriptors. */
export const embeddedLua = {
  name: "embedded-lua",
  load: {
    filter: { id: /lua-binary\.mjs$/ },
    handler: () => `export const luaBinary = () => process.getBuiltinModule("node:zlib")
      .inflateSync(Buffer.from("${deflateSync(luaBinary()).toString("base64")}", "base64"));`,
  },
};

export const embeddedThread = {
  name: "embedded-thread",
  load: {
    filter: { id: /script-thread\.mjs$/ },
    handler: async () =>
      `export const threadProgram = async () => (${embedded((await threadProgram()).code)});`,
  },
};
