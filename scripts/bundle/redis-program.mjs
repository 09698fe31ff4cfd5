/** The sources import this module as `#redis-program`. The bundle contains only its result. */
import { builtPrograms } from "./node-program.mjs";

export const redisProgram = () => builtPrograms().redis;
