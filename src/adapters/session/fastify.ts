/** Reads internals of `@fastify/session`, which builds sessions without the store and, before 11.2, doesn't mark new ones. */
import type { SessionData } from "./data.ts";

interface Request {
  readonly session?: { readonly sessionId?: string } | null;
  readonly cookies?: Record<string, string | undefined>;
}

const source = Symbol("ringcache.source");
/** The last private symbol found for each description, because every request needs them and the search is slow. */
const symbols = new Map<string, symbol>();

/**
 * Lets {@link sourceOf} find `data` without adding a field that the application sees. A session copies `cookie.toJSON()`
 * into its private cookie options, and passes those on when it is reloaded or regenerated. Early versions don't, so
 * `onCopied` is never called with them.
 */
export function makeTraceable(data: SessionData, onCopied: () => void): void {
  const { cookie } = data;
  if (typeof cookie !== "object" || cookie === null) return;
  const toJSON = (key?: string): object => {
    // `JSON.stringify` passes a key.
    if (key === undefined) onCopied();
    return { ...cookie, [source]: data };
  };
  Object.defineProperty(cookie, "toJSON", { value: toJSON, writable: true, configurable: true });
}

/** The stored data from which the session, or an earlier one of its request, was built. */
export function sourceOf(session: object): object | undefined {
  return privateField<{ [source]?: object }>(session, "cookieOpts")?.[source];
}

/** The Fastify request that owns the session. Undefined for a session of another library. */
export function requestOf(session: object): Request | undefined {
  return privateField(session, "request");
}

/** Whether the session's id arrived in a cookie of its request. */
export function isFromCookie(session: object): boolean {
  const { sessionId } = session as { sessionId?: string };
  return Object.values(requestOf(session)?.cookies ?? {}).some((value) => value?.includes(`${sessionId}.`));
}

/** The id of the session that this one replaces, if any: `regenerate` saves a session before assigning it to the request. */
export function replacedIdOf(session: object): string | undefined {
  const current = requestOf(session)?.session;
  return current === session ? undefined : current?.sessionId;
}

/**
 * Drops `originalExpires`, which a restored cookie gains and nothing reads back. Storing it would make an unchanged session
 * grow, which fails when the memory for entries exempt from eviction is full.
 */
export function withoutOriginalExpires(data: SessionData): SessionData {
  const cookie = data.cookie as { originalExpires?: unknown; toJSON?(): object } | undefined;
  if (cookie?.originalExpires === undefined || cookie.toJSON === undefined) return data;
  return { ...data, cookie: Object.assign(cookie.toJSON(), { originalExpires: undefined }) as object };
}

function privateField<T>(session: object, name: string): T | undefined {
  let key = symbols.get(name);
  if (key === undefined || !Object.hasOwn(session, key)) {
    key = Object.getOwnPropertySymbols(session).find(({ description }) => description === name);
    if (key !== undefined) symbols.set(name, key);
  }
  return key && Reflect.get(session, key);
}
