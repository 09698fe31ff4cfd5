import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemRuntime } from "../../src/base/runtime.ts";
import { NodeDisk } from "../../src/disk/node-disk.ts";
import { SimDisk } from "../simulation/fakes/sim-disk.ts";
import { Random } from "../simulation/random.ts";
import { diskContract } from "./disk-contract.ts";

diskContract("the real file system", async () => {
  const folder = await mkdtemp(join(tmpdir(), "ringcache-disk-"));
  return {
    mount: async () => new NodeDisk(folder),
    end: () => rm(folder, { recursive: true }),
  };
});

diskContract("simulated", async () => {
  const disk = new SimDisk(new Random(1));
  return {
    mount: async () => disk.mount(systemRuntime),
    end: async () => {},
  };
});
