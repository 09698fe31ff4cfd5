/** `node seed.mjs COUNT` creates products with three variants each, in 20 collections and of 25 brands. */
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { bootstrap, JobQueueService, RequestContextService, SearchService } from "@vendure/core";
import { populate } from "@vendure/core/cli/index.js";
import { config } from "./config.mjs";

const description = "Made to last from recycled materials and delivered in two days. ".repeat(5);
const lines = [
  "name,slug,description,assets,facets,optionGroups,optionValues,sku,price,taxCategory,stockOnHand,trackInventory,variantAssets,variantFacets",
];
for (let id = 1; id <= Number(process.argv[2]); id++) {
  const facets = `category:Category ${id % 20}|brand:Brand ${id % 25}`;
  const product = `Product ${id} series${id % 100},product-${id},${description},,${facets},size`;
  for (const [i, size] of ["S", "M", "L"].entries())
    lines.push(
      `${i === 0 ? product : ",,,,,"},${size},P${id}${size},${10 + (id % 90) + i},standard,100,true,,`,
    );
}
writeFileSync("products.csv", lines.join("\n"));

const initialData = {
  defaultLanguage: "en",
  defaultZone: "Europe",
  countries: [{ name: "Austria", code: "AT", zone: "Europe" }],
  taxRates: [{ name: "Standard Tax", percentage: 20 }],
  shippingMethods: [{ name: "Standard Shipping", price: 500 }],
  paymentMethods: [],
  collections: Array.from({ length: 20 }, (_, i) => ({
    name: `Category ${i}`,
    slug: `category-${i}`,
    filters: [
      { code: "facet-value-filter", args: { facetValueNames: [`Category ${i}`], containsAny: false } },
    ],
  })),
};

config.dbConnectionOptions.synchronize = true;
const app = await populate(() => bootstrap(config), initialData, "products.csv");
const { jobQueueStrategy } = config.jobQueueOptions;

async function finishJobs() {
  do await sleep(1000);
  while ((await jobQueueStrategy.findMany()).items.some((job) => !job.isSettled));
}

// The import queues an index update for each variant. One reindex is much faster.
for (const job of (await jobQueueStrategy.findMany()).items)
  if (job.queueName === "update-search-index") await jobQueueStrategy.cancelJob(job.id);
await app.get(JobQueueService).start();
await finishJobs();
await app.get(SearchService).reindex(await app.get(RequestContextService).create({ apiType: "admin" }));
await finishJobs();
process.exit(0);
