/**
 * Detects mismatches of options that should be equal on all members. Each member publishes its values in its
 * record, and every node compares them.
 */
import type { NodeConfig } from "../../config/config.ts";
import type { Log } from "../../telemetry/log.ts";

/** Values by option name. A member whose release lacks an option omits it, and is left out of that comparison. */
export type SharedSettings = Readonly<Record<string, string | number>>;

export const sharedSettingNames = ["backups", "eviction", "no-evict", "zone", "schema", "hooks"] as const;

/** The maximum number of ids listed for each value of a setting. */
const idsShownMax = 5;

/** This node's values of the shared settings. `schema` is `Coordination.applicationSchema`. */
export function sharedSettings(
  { backups, eviction, noEvict = [], zone }: NodeConfig,
  schema?: string,
  hasOnOwn = false,
): SharedSettings {
  const patterns = noEvict.length > 0 && { "no-evict": JSON.stringify(noEvict.toSorted()) };
  // Zone names are expected to differ, so compare only whether a zone is set.
  return {
    backups,
    eviction,
    zone: zone === "" ? "none" : "named",
    hooks: hasOnOwn ? "onOwn" : "none",
    ...patterns,
    ...(schema !== undefined && { schema }),
  } satisfies Partial<Record<(typeof sharedSettingNames)[number], string | number>>;
}

export interface Difference {
  readonly setting: string;
  /** Which members have which value. */
  readonly values: string;
}

interface MemberSettings {
  readonly id: string;
  readonly settings?: SharedSettings | undefined;
}

/** The settings known to this release that differ between members. Of a `client`, only the schema counts. */
export function differencesOf(members: readonly MemberSettings[], client?: MemberSettings): Difference[] {
  return sharedSettingNames.flatMap((setting) => {
    const idsByValue = new Map<string, string[]>();
    const nodes = setting === "schema" && client !== undefined ? [...members, client] : members;
    for (const { id, settings } of nodes) {
      // A release without --no-evict evicts any key, like a node without the flag.
      const value = settings?.[setting] ?? (setting === "no-evict" ? "none" : undefined);
      if (value === undefined) continue;
      const ids = idsByValue.get(String(value)) ?? [];
      idsByValue.set(String(value), [...ids, id].sort());
    }
    if (idsByValue.size < 2) return [];
    const values = [...idsByValue].sort().map(([value, ids]) => `${value} on ${shortened(ids)}`);
    return [{ setting, values: values.join(", ") }];
  });
}

export function noEvictOf(members: readonly MemberSettings[]): string[] {
  const lists = members.map(({ settings }) => JSON.parse(String(settings?.["no-evict"] ?? "[]")) as string[]);
  return [...new Set(lists.flat())].sort();
}

function shortened(ids: readonly string[]): string {
  const more = ids.length - idsShownMax;
  const shown = ids.slice(0, idsShownMax).join(" and ");
  return more > 0 ? `${shown} and ${more} more` : shown;
}

/** Logs each mismatch once, and again when it is resolved. */
export class SettingsComparison {
  readonly #log: Log;
  readonly #client: MemberSettings | undefined;
  #known: ReadonlyMap<string, string> = new Map();

  /** `client`: this node, if it is a client, whose record has no settings. */
  constructor(log: Log, client?: MemberSettings) {
    this.#client = client;
    this.#log = log;
  }

  get differences(): readonly Difference[] {
    return [...this.#known].map(([setting, values]) => ({ setting, values }));
  }

  compare(members: readonly MemberSettings[]): void {
    const before = this.#known;
    this.#known = new Map(
      differencesOf(members, this.#client).map(({ setting, values }) => [setting, values]),
    );
    for (const [setting, values] of this.#known) {
      if (before.get(setting) === values) continue;
      this.#log.warn({ event: "settings-differ", setting, values }, describeDifference({ setting, values }));
    }
    for (const setting of before.keys()) {
      if (this.#known.has(setting)) continue;
      this.#log.info(
        { event: "settings-agree", setting },
        `${labelOf(setting)} is the same on all nodes again`,
      );
    }
  }
}

function labelOf(setting: string): string {
  if (setting === "hooks") return "The use of hooks";
  return setting === "schema" ? "The PostgreSQL schema or search_path" : `--${setting}`;
}

export function describeDifference({ setting, values }: Difference): string {
  const difference = `${labelOf(setting)} differs: ${values}.`;
  if (setting === "schema")
    return `${difference} These nodes still share one cache. If they are separate environments, give each its own --platform.`;
  if (setting === "hooks")
    return `${difference} A member without onOwn serves its partitions unloaded. Give all members the same hooks.`;
  const remedy = setting === "zone" ? "Set it on all nodes or on none" : "Use the same value on all nodes";
  const risk = setting === "no-evict" ? " A node evicts the keys that its own patterns don't match." : "";
  return `${difference}${risk} ${remedy}.`;
}
