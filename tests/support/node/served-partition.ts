/** One partition that node `a` owns, behind its router. */

import { DedupRecords } from "../../../src/node/partition/deduplication.ts";
import { ReplicaStream } from "../../../src/node/partition/followers/replica-stream.ts";
import { OwnedPartition } from "../../../src/node/partition/owned-partition.ts";
import { Partitions } from "../../../src/node/partition/partitions.ts";
import type { ReplicaLink } from "../../../src/node/replication/replica-link.ts";
import { Router } from "../../../src/node/routing/router.ts";
import type { Ring } from "../../../src/ring/ring.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { ManualRuntime } from "../manual-runtime.ts";
import { a, b } from "../ring/owner.ts";
import { testHost } from "../ring/owner-host.ts";
import { testStores } from "./stores.ts";

export class ServedPartition {
  readonly owned: OwnedPartition;
  readonly router: Router;
  readonly #partitions: Partitions;

  /** `ring` is a stub with the members that the test needs. */
  constructor(ring: object) {
    const runtime = new ManualRuntime();
    this.#partitions = new Partitions(runtime, 1);
    const data = { store: testStores().create(), dedupRecords: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
    this.owned = new OwnedPartition(testHost(a.id), 0, 1, data);
    this.#partitions.open(this.owned);
    this.router = new Router({ ring: ring as Ring, runtime, log: silentLog, partitions: this.#partitions });
  }

  /** Adds a replica whose confirmations the test controls. */
  addReplica(): ReplicaStream {
    const link = { unconfirmedBytes: 0, add: () => {} } as unknown as ReplicaLink;
    const stream = new ReplicaStream(this.owned, 1, b, link);
    stream.startAt(this.owned.data.lsn);
    stream.becomeCandidate();
    this.owned.follow(stream);
    return stream;
  }

  close(): void {
    this.#partitions.close();
  }
}
