/** The sources import this module as `#redis-program`. The package contains only its result. */
import { builtPrograms, evaluateProgram } from "./build-programs.mjs";

export const redisProgram = () => evaluateProgram(builtPrograms().redis.source);
