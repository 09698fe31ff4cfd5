/**
 * ringcache as a store of express-rate-limit, `@fastify/rate-limit` and `@nestjs/throttler`.
 *
 * ```ts
 * import { expressStore, fastifyStore } from "ringcache/rate-limit";
 * app.use(rateLimit({ store: expressStore(cache, { name: "general" }), limit: 100 }));
 * await app.register(rateLimit, { store: fastifyStore(cache, { name: "general" }), max: 100 });
 * ```
 */
export { type ExpressStore, expressStore } from "./rate-limit/express.ts";
export { type FastifyStore, fastifyStore } from "./rate-limit/fastify.ts";
export type { RateLimitStoreOptions } from "./rate-limit/settings.ts";
export {
  type ThrottlerStorage,
  type ThrottlerStorageOptions,
  throttlerStorage,
} from "./rate-limit/throttler.ts";
