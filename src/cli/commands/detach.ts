import { detachStore } from "../../ring/recovery/detach.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { withStore } from "../store/with-store.ts";

/** `ringcache detach` */
export async function detach(context: ClientContext): Promise<number> {
  const { platform } = context.values;
  await withStore(context, (coordination) => detachStore(coordination, platform, context.runtime));
  await printResult(
    context,
    { detached: true, platform },
    `Nodes on this store now form a new cluster "${platform}", with a new secret. If they use --secret-file, give them their own file.\n`,
  );
  return 0;
}
