/** Reloads the secrets in `RINGCACHE_*_FILE` files while a node runs. */
import type { Runtime } from "../../base/runtime.ts";
import { parseStoreAddress, type StoreAddress } from "../../coordination/address.ts";
import { LiveFiles } from "../../net/tls/live-files.ts";
import { checkStoreAddress } from "../../ring/open-coordination.ts";
import type { Log } from "../../telemetry/log.ts";
import { defaultUser } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import { type OptionFiles, type SecretName, secretIn } from "../args/environment.ts";
import { options, type Values } from "../args/options.ts";
import type { Reloadable } from "./reload-signals.ts";
import { storeOptionsOf } from "./store-options.ts";

export interface FileContext {
  readonly files: OptionFiles;
  /** Receives each file that is opened. */
  readonly reloads: Reloadable[];
  readonly runtime: Runtime;
  readonly log: Log;
}

/** Undefined unless the store's URL came from a file. A running node can't move to another store, so only credentials may change. */
export async function followStoreUrl(
  values: Values,
  context: FileContext,
): Promise<LiveFiles<string> | undefined> {
  const { address } = storeOptionsOf(values);
  const name = values.coordination === "" ? "nats" : "coordination";
  const location = checkStoreAddress(address);
  return await follow(name, context, (url) => {
    const next: StoreAddress = name === "nats" ? { kind: "nats", url } : parseStoreAddress(url, "the file");
    const other = checkStoreAddress(next);
    if (other !== location)
      throw new Error(`it names ${other} instead of ${location}, which needs a restart`);
    return next.kind === "folder" ? next.path : next.url;
  });
}

/** The only user of the Redis port. Undefined without --redis-password. */
export async function openRedisPassword(values: Values, context: FileContext): Promise<Users | undefined> {
  if (values["redis-password"] === "") return undefined;
  const file = await follow("redis-password", context, (password) => password);
  const users = new Users(
    [defaultUser(file?.value ?? values["redis-password"])],
    context.runtime,
    context.log,
  );
  let changes = 0;
  file?.onChange((password) => {
    // The file's encoding or line ending may be all that has changed.
    if (password === file.value) return;
    users.replace([defaultUser(password, String(++changes))]);
  });
  return users;
}

async function follow(
  name: SecretName,
  { files, reloads, runtime, log }: FileContext,
  check: (value: string) => string,
): Promise<LiveFiles<string> | undefined> {
  const path = files[name];
  if (path === undefined) return undefined;
  const parse = ([content]: readonly Buffer[]): string => check(secretIn(name, path, content!));
  const what = `${options[name].env}_FILE`;
  const file = await LiveFiles.open({ what, paths: [path], parse, isRaw: true, runtime, log });
  reloads.push(file);
  return file;
}
