/** A preload that lets the benchmark ask for the status of an application that runs with the flag. */
import { cache, queries } from "ringcache/postgres/register";
import { serve } from "../support/serve.mjs";

serve({ status: () => cache.status(), queryStatus: () => queries.status() });
