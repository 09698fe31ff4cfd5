import { removeMembers } from "../../ring/recovery/remove-members.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { withStore } from "../store/with-store.ts";

/** `ringcache remove NODE [NODE...]` */
export async function remove(context: ClientContext): Promise<number> {
  const { operands, runtime, values } = context;
  await withStore(context, (coordination) =>
    removeMembers(operands, {
      coordination,
      clusterName: values.platform,
      runtime,
      timeoutMs: values.timeout,
    }),
  );
  await printResult(
    context,
    { removed: operands },
    `Removed ${operands.join(", ")}. A removed node joins again if it is restarted with the same options.\n` +
      "If it had the only copy of a partition, `ringcache recover` shows whether the cluster still waits for it.\n",
  );
  return 0;
}
