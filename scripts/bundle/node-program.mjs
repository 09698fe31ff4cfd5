/** The sources import this module as `#node-program`. The package contains only its result. */
import { builtPrograms, evaluateProgram } from "./build-programs.mjs";

export const nodeProgram = () => evaluateProgram(builtPrograms().node.source);
