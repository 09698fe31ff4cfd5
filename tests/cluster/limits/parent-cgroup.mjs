// Preloaded with `--import`: the process finds itself in a cgroup without a limit, whose parent has one of 1 GB.
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const files = new Map([
  ["/proc/self/cgroup", "0::/cache.slice/ringcache.service\n"],
  ["/proc/self/mountinfo", "30 23 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n"],
  ["/sys/fs/cgroup/cache.slice/memory.max", `${1024 ** 3}\n`],
  ["/sys/fs/cgroup/cache.slice/ringcache.service/memory.max", "max\n"],
]);
const { readFileSync } = fs;
fs.readFileSync = (path, ...rest) => files.get(path) ?? readFileSync(path, ...rest);
syncBuiltinESMExports();
