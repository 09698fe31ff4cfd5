// @ts-check
/**
 * Decides which of the package's declarations are public. The build marks the others `@deprecated` in the shipped types,
 * so that editors strike them through for users, but not in `src/`. They keep working, because they were released.
 */
import { parseSync } from "rolldown/utils";

/**
 * @typedef {object} Rule
 * @property {string} [instead] Marks the whole declaration, with this advice.
 * @property {Record<string, string>} [members] Marks these members, each with its advice.
 * @property {{ only: string, others: string }} [public] The public members, separated by whitespace, and the advice for
 * all others. A new member is therefore internal.
 */

const useMetrics = "Internal. Use `cache.metrics()`.";
/** @type {Rule} */
const internal = { instead: "Internal." };
/** @param {string} factory @returns {Rule} */
const createdBy = (factory) => ({ members: { constructor: `Internal. Use \`${factory}\`.` } });
/** @param {string} name @returns {Rule} */
const serializer = (name) => ({ instead: `Use \`serializer: "${name}"\`.` });

/**
 * By module in `src/` and name of the declaration.
 * @type {Record<string, Record<string, Rule>>}
 */
export const rules = {
  "adapters/postgres": { QueryCache: createdBy("queryCache") },
  "node/node": {
    CacheNode: {
      public: {
        only: "ring slowLog ready whenReady stats drain evacuate",
        others: "Internal. Use the methods of the cache.",
      },
      members: {
        start: "Use `sharedCache`.",
        close: "Simulates a crash. Use `cache.close()`, which hands the entries over.",
        leave: "Use `cache.close()`.",
        status: "Use `cache.status()`.",
        metrics: "Use `cache.metrics()`.",
        snapshot: useMetrics,
        nodeId: "Use `ring.nodeId`.",
        owner: "Use `ring.nodeFor(key)`.",
        watchKeys: "Use `cache.watch()`.",
      },
    },
  },
  "library/cache": { Cache: createdBy("sharedCache") },
  "library/encoding/serializers": {
    bytesSerializer: serializer("bytes"),
    jsonSerializer: serializer("json"),
    stringSerializer: serializer("string"),
    structuredSerializer: serializer("structured"),
  },
  "library/locks": { Lease: createdBy("cache.lock()") },
  "query-cache/objects": { serverStart: internal },
  "query-cache/sql": { digest: internal, textArray: internal },
  "query-cache/tables": { invalid: internal },
  "ring/member-options": {
    Embedded: { members: { store: "Internal. Use the instance itself as `coordination`." } },
    MemberOptions: { members: { nats: "Use `coordination`." } },
  },
  "ring/ring": {
    Ring: {
      public: {
        only: `nodeId coordinator clients featureLevel stats table isMember state
          partitionFor nodeFor nodeForPartition ownsKey serves holds ownedPartitions onOwn onRelease
          handle call callOwner broadcast waitForNodes waitForPartitions rebalance drain close stop`,
        others: "Internal. Use the members that `docs/reference/ring.md` lists.",
      },
      members: { join: "Use `joinRing`.", map: "Use `table`." },
    },
  },
  "ring/ring-options": {
    RingEvents: { members: { map: "Use `table`.", unavailable: "Internal. Use `lost` or `fenced`." } },
  },
  "telemetry/metrics/snapshot": {
    NodeSnapshot: { instead: useMetrics },
    Rates: { instead: useMetrics },
    ratesBetween: { instead: useMetrics },
  },
  "telemetry/slow-log": {
    SlowLog: {
      public: { only: "entries reset", others: "Internal. Use `entries()` or `slowLogThresholdMs`." },
    },
  },
  testing: { TestCache: createdBy("createTestCache") },
};

/**
 * Adds the `@deprecated` tags to a module's declarations. Throws if a rule names something that the module lacks.
 * @param {string} module
 * @param {string} text
 */
export function withDeprecations(module, text) {
  if (rules[module] === undefined) return text;
  const statements = parseSync(`${module}.d.ts`, text).program.body;
  const marks = Object.entries(rules[module]).flatMap(([name, rule]) => {
    const statement = statements.find((one) => nameOf(declarationOf(one)) === name);
    if (statement === undefined)
      throw new Error(`public-api.mjs names ${name}, which src/${module}.ts lacks.`);
    return rule.instead
      ? [{ start: statement.start, advice: rule.instead }]
      : memberMarks(declarationOf(statement), rule);
  });
  return marks.sort((a, b) => b.start - a.start).reduce(withTag, text);
}

/** @typedef {ReturnType<typeof parseSync>["program"]["body"][number]} Statement */
/** @typedef {{ start: number, advice: string }} Mark */

/** @param {Statement} statement @returns {Statement} */
function declarationOf(statement) {
  return (statement.type === "ExportNamedDeclaration" && statement.declaration) || statement;
}

/** @param {Statement} declaration */
function nameOf(declaration) {
  const named = declaration.type === "VariableDeclaration" ? declaration.declarations[0] : declaration;
  return named && "id" in named && named.id?.type === "Identifier" ? named.id.name : undefined;
}

/** @param {Statement} declaration @param {Rule} rule @returns {Mark[]} */
function memberMarks(declaration, rule) {
  const hasMembers = declaration.type === "ClassDeclaration" || declaration.type === "TSInterfaceDeclaration";
  const members = (hasMembers ? declaration.body.body : []).flatMap((member) =>
    "key" in member && member.key.type === "Identifier"
      ? [{ name: member.key.name, start: member.start }]
      : [],
  );
  const advised = new Map(Object.entries(rule.members ?? {}));
  const kept = rule.public?.only.split(/\s+/) ?? [];
  const missing = [...advised.keys(), ...kept].find(
    (name) => !members.some((member) => member.name === name),
  );
  if (missing) throw new Error(`public-api.mjs names ${missing}, which ${nameOf(declaration)} lacks.`);
  return members.flatMap(({ name, start }) => {
    const advice = advised.get(name) ?? (kept.includes(name) ? undefined : rule.public?.others);
    return advice === undefined ? [] : [{ start, advice }];
  });
}

/** Extends an existing doc comment, because editors read only the last one. @param {string} text @param {Mark} mark */
function withTag(text, { start, advice }) {
  const before = text.slice(0, start);
  const indent = before.slice(before.lastIndexOf("\n") + 1);
  const trimmed = before.trimEnd();
  const opened = trimmed.endsWith("*/") ? `${trimmed.slice(0, -2).trimEnd()}\n${indent} *` : `${before}/**`;
  return `${opened} @deprecated ${advice} */\n${indent}${text.slice(start)}`;
}
