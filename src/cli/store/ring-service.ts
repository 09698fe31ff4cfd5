import { ServiceSlot } from "../../node/service-slot.ts";
import { mergeWarnings, silenceWarning } from "../../reports/cluster-warnings.ts";
import { answerMsMax } from "../../reports/poll.ts";
import type { OwnerReport, StatusReport } from "../../reports/report.ts";
import { statusReport } from "../../reports/status-report.ts";
import { livingMembers } from "../../ring/partition-map/partition-map.ts";
import { type Ring, warningsMethod } from "../../ring/ring.ts";
import { Via } from "../../telemetry/metrics/operations.ts";

/** The reports of a `joinRing` cluster. It has no entries and no samples, so all other requests fail. */
export class RingService extends ServiceSlot {
  readonly #ring: Ring;

  constructor(ring: Ring) {
    super(ring.nodeId, Via.http);
    this.#ring = ring;
  }

  override status(): StatusReport {
    const { config, map, coordinator, coordination, clients } = this.#ring;
    const { about, warnings } = this.#ring.inside();
    return statusReport({
      config: { platform: config.platform, backups: config.backups },
      coordination: coordination.status,
      map,
      coordinator,
      clients,
      about,
      warnings,
    });
  }

  override async clusterWarnings(): Promise<readonly string[]> {
    const ring = this.#ring;
    const answers = livingMembers(ring.map).map(async ({ id }) => {
      const silent = (): string[] => [silenceWarning(id, ring.nodeId)];
      const warnings = await ring.call<string[]>(id, warningsMethod, undefined, answerMsMax).catch(silent);
      return [id, { warnings }] as const;
    });
    return [...new Set([...ring.inside().warnings, ...mergeWarnings(new Map(await Promise.all(answers)))])];
  }

  override owner(key: Buffer): OwnerReport {
    const partition = this.#ring.partitionFor(key);
    const owner = this.#ring.nodeForPartition(partition);
    return { partition, owner, is_local: false, this_node: this.nodeId };
  }
}
