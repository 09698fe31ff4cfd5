/** A module for `node --import`, which runs it in every thread. */
import { writeSync } from "node:fs";
import { sharedCache } from "ringcache";

await sharedCache(JSON.parse(process.env.OPTIONS)).whenJoined();
writeSync(1, "preloaded\n");
