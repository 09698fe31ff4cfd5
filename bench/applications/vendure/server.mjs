/** A Vendure server that also runs its own jobs, so that a product's update reaches the search index. */
import { bootstrap, CollectionService, JobQueueService } from "@vendure/core";
import { config } from "./config.mjs";

const app = await bootstrap(config);
// Otherwise each update would recompute all collections in the background, during the other side's round.
app.get(CollectionService).setApplyAllFiltersOnProductUpdates(false);
await app.get(JobQueueService).start();
console.log("ready");
