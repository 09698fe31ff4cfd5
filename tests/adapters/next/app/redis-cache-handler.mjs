// A third-party cache handler for Redis, which stores pages and data through ringcache's Redis port.
import { CacheHandler } from "@fortedigital/nextjs-cache-handler";
import createRedisHandler from "@fortedigital/nextjs-cache-handler/redis-strings";
import { createClient } from "@redis/client";

CacheHandler.onCreation(async () => {
  const client = createClient({ url: process.env.REDIS_URL });
  client.on("error", () => {});
  await client.connect();
  return { handlers: [createRedisHandler({ client, keyPrefix: "next:" })] };
});

export default CacheHandler;
