/** Looks for a bucket without opening the store, which would create a mistyped folder, schema or bucket. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import type { Runtime } from "../../base/runtime.ts";
import type { StoreAddress } from "../../coordination/address.ts";

/** True only if the bucket is certainly missing. Any other problem is reported when the store is opened. */
export async function lacksBucket(address: StoreAddress, bucket: string, runtime: Runtime): Promise<boolean> {
  if (address.kind === "folder") {
    return await stat(join(address.path, bucket)).then(
      () => false,
      ({ code }: NodeJS.ErrnoException) => code === "ENOENT",
    );
  }
  // The NATS backend has no read-only lookup.
  if (address.kind === "nats") return false;
  const { lacksPostgresBucket } = await import("./postgres-lookup.ts");
  return await lacksPostgresBucket(address.url, bucket, runtime);
}
