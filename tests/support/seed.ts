/** Property tests generate the same inputs in every run. `TEST_SEED=7 npm test` tries others. */
import fc from "fast-check";

fc.configureGlobal({ seed: Number(process.env.TEST_SEED || 1) });
