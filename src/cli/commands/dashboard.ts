import type { Runtime } from "../../base/runtime.ts";
import { generateNodeId } from "../../ring/node-id.ts";
import { defaultUser } from "../../users/user.ts";
import type { OptionFiles } from "../args/environment.ts";
import type { Values } from "../args/options.ts";
import { allowsRemoteClients } from "../node/protected.ts";
import { start } from "./start.ts";

/** `ringcache dashboard`: a client with an HTTP server, for a cluster whose processes have none. */
export function dashboard(
  values: Values,
  files: OptionFiles,
  runtime: Runtime,
  started: () => void,
  isNamed: boolean,
): Promise<number> {
  // RINGCACHE_NODE is ignored, because where it is set, it names an existing node of the cluster.
  const node = isNamed ? values.node : `dashboard-${generateNodeId().slice(-40)}`;
  const cluster = `the cluster "${values.platform}"`;
  // The application's own processes open no port, so local programs must not gain access through this one.
  const token =
    values.users === "" && !allowsRemoteClients(values) && runtime.randomBytes(24).toString("base64url");
  return start({ ...values, node, role: "client" }, files, runtime, started, {
    isInteractive: true,
    // The version keeps the sessions of another dashboard from being valid on this one.
    user: token ? defaultUser(token, runtime.randomBytes(16).toString("hex")) : undefined,
    waitsFor: (step) =>
      step === "a member"
        ? `a member of ${cluster}. Start an application that is not a client, or check that --platform and --coordination match its options`
        : step,
    serving: (url) =>
      `The dashboard of ${cluster}: ${url}${token ? `#token=${token}` : ""}\nCtrl-C stops it.\n`,
  });
}
