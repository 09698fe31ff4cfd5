import type { Coordination } from "../../coordination/coordination.ts";
import { decodeRecoveryRequest, recoveryKey } from "../../ring/partition-map/recovery-request.ts";
import {
  cancelRecovery,
  requestRecovery,
  requireKnownCluster,
} from "../../ring/recovery/request-recovery.ts";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { withStore } from "../store/with-store.ts";

/** `ringcache recover --cluster ID` and `--cancel`. They talk to the coordination store, because no node is running. */
export async function recoverCluster(context: ClientContext): Promise<number> {
  const { operands, values } = context;
  const { cancel, cluster } = values;
  if (values["accept-loss"] || operands.length > 0)
    throw new CommandError(
      `${cancel ? "--cancel" : "--cluster"} can't be combined with --accept-loss or node ids.`,
      2,
    );
  if (!cancel && !/^[0-9a-f]{16}$/.test(cluster))
    throw new CommandError("--cluster must be the 16-digit id that the refused node printed.", 2);
  const action = cancel ? withdraw : request;
  await withStore(context, (coordination) => action(context, coordination), { mayBeEmpty: true });
  return 0;
}

async function request(context: ClientContext, coordination: Coordination): Promise<void> {
  const { cluster, force, platform } = context.values;
  if (!force) await requireKnownCluster(coordination, platform, cluster);
  await requestRecovery(coordination, platform, cluster, context.runtime);
  await printResult(
    context,
    { cluster, platform },
    `Start all nodes together. They will restore cluster ${cluster} from their data folders.\n`,
  );
}

async function withdraw(context: ClientContext, coordination: Coordination): Promise<void> {
  const { cluster: named, platform } = context.values;
  if (named !== "") {
    const bucket = await coordination.openBucket(`${platform}-ring`);
    if (decodeRecoveryRequest((await bucket.get(recoveryKey))?.value)?.cluster !== named)
      throw new CommandError(
        `Platform "${platform}" has no pending recovery request for cluster ${named}.`,
        1,
      );
  }
  const cluster = await cancelRecovery(coordination, platform, context.runtime);
  if (cluster === undefined)
    throw new CommandError(`Platform "${platform}" has no pending recovery request in this store.`, 1);
  await printResult(
    context,
    { cancelled: cluster, platform },
    `Cancelled the recovery of cluster ${cluster}.\n`,
  );
}
