import { connectStore } from "../../ring/open-coordination.ts";
import { requestRecovery } from "../../ring/recovery/request-recovery.ts";
import { silentLog } from "../../telemetry/log.ts";
import { CommandError } from "../args/command-error.ts";
import { answer, type ClientContext } from "../client/client.ts";
import { storeOptionsOf } from "../node/store-options.ts";

/** `ringcache recover --cluster ID`. It talks to the coordination store, because no node is running. */
export async function recoverCluster(context: ClientContext): Promise<number> {
  const { operands, runtime, values } = context;
  const { cluster, platform } = values;
  if (values["accept-loss"] || operands.length > 0)
    throw new CommandError("--cluster can't be combined with --accept-loss or node ids.", 2);
  if (!/^[0-9a-f]{16}$/.test(cluster))
    throw new CommandError("--cluster must be the 16-digit id that the refused node printed.", 2);
  const coordination = await connectStore({ ...storeOptionsOf(values), runtime, log: silentLog });
  try {
    await requestRecovery(coordination, platform, cluster, runtime);
  } finally {
    await coordination.close();
  }
  await answer(
    context,
    { cluster, platform },
    `Start all nodes together. They will restore cluster ${cluster} from their data folders.\n`,
  );
  return 0;
}
