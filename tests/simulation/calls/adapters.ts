/** The adapters from the sources. Real processes import them from the package instead. */
import * as keyv from "../../../src/adapters/keyv.ts";
import * as next from "../../../src/adapters/next.ts";
import * as rateLimit from "../../../src/adapters/rate-limit.ts";
import * as session from "../../../src/adapters/session.ts";
import * as store from "../../../src/adapters/store.ts";
import * as undici from "../../../src/adapters/undici.ts";
import * as unstorage from "../../../src/adapters/unstorage.ts";

export const adapters = { keyv, next, rateLimit, session, store, undici, unstorage };
export type Adapters = typeof adapters;
