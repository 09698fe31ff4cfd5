// The caches of a package for Redis: what a page or a request has made lies behind the Redis door.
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
