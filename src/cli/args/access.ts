/** Decides how a command reaches its cluster, and with that which connection options it uses. */
import { parseBoolean } from "../../input/choice.ts";
import { type CommandName, type OptionName, optionNames, options } from "./options.ts";

/**
 * - `http`: through the node at `--url`.
 * - `client-node`: through a client node in the command's process, which finds the members in the coordination store.
 * - `store`: through the coordination store alone.
 * - `fixed`: the command has only one way, or needs no cluster.
 */
export type Access = "http" | "client-node" | "store" | "fixed";

export const natsOptions: readonly OptionName[] = optionNames.filter((name) => name.startsWith("nats-"));
export const certificateOptions: readonly OptionName[] = ["tls-cert", "tls-key", "tls-ca"];
export const peerOptions: readonly OptionName[] = ["node", "peer-tls", "secret-file"];

/** Their variables are not read, so that one meant for a node in the same container can't stop the command. */
export const unusedOptions: Readonly<Record<Access, readonly OptionName[]>> = {
  http: ["coordination", "nats", "platform", ...natsOptions, ...peerOptions],
  "client-node": ["url", "user", "node-redis", "redis-password"],
  store: ["url", "user", ...certificateOptions, ...peerOptions],
  fixed: [],
};

/**
 * Only a flag selects the store. A server's container has the store's variables, and a command there is meant for that
 * server.
 */
export function accessOf(
  command: CommandName,
  given: ReadonlyMap<OptionName, string>,
  hasVariable: (name: OptionName) => boolean,
): Access {
  if (!options.url.commands.includes(command)) return "fixed";
  if (given.has("cluster") || parseBoolean(given.get("cancel")) === true) return "store";
  // Released versions of `recover` accept both, and use the node.
  if (command === "recover" && given.has("url")) return "http";
  if (given.has("coordination") || given.has("nats")) return "client-node";
  const namesCluster = given.has("platform") && !given.has("url");
  return namesCluster && (hasVariable("coordination") || hasVariable("nats")) ? "client-node" : "http";
}
