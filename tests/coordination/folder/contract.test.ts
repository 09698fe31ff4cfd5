import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemRuntime as runtime } from "../../../src/base/runtime.ts";
import { FolderCoordination } from "../../../src/coordination/folder/folder.ts";
import { silentLog as log } from "../../../src/telemetry/log.ts";
import { coordinationContract } from "../contract.ts";

coordinationContract(
  "folder",
  async () => {
    const path = mkdtempSync(join(tmpdir(), "ringcache-folder-"));
    return {
      connect: async () => new FolderCoordination({ path, runtime, log }),
      destroyBucket: async (name) => rmSync(join(path, name), { recursive: true }),
      end: async () => rmSync(path, { recursive: true }),
    };
  },
  { ttl: false },
);
