/**
 * ringcache as a store of express-rate-limit and `@fastify/rate-limit`.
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
