/**
 * Builds TLS settings from the options: for a node's HTTP and Redis servers, for peer links, and for client
 * commands.
 */
import { readFile } from "node:fs/promises";
import type { RequestOptions } from "node:https";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { PeerTls } from "../../config/config.ts";
import { normalizeLines } from "../../input/text-file.ts";
import { openCertificates } from "../../net/tls/certificates.ts";
import type { ServerTls } from "../../net/tls/secure-port.ts";
import { type Links, openLinks } from "../../peers/links.ts";
import type { Log } from "../../telemetry/log.ts";
import { CommandError } from "../args/command-error.ts";
import type { Values } from "../args/options.ts";

/** The TLS settings of a node's servers and peer links. */
export interface NodeTls extends Links {
  /** Undefined if the HTTP and Redis servers don't use TLS. */
  readonly serverTls: ServerTls | undefined;
}

/** Throws OPTION_INVALID for invalid files. */
export async function openTls(
  values: Values,
  peerTls: PeerTls,
  runtime: Runtime,
  log: Log,
): Promise<NodeTls> {
  const serverTls = await openServerTls(values, runtime, log);
  const secretFile = values["secret-file"];
  const links = await openLinks({ peerTls, certificates: serverTls?.certificates, secretFile, runtime, log });
  return { serverTls, ...links };
}

/** Returns undefined if the HTTP and Redis servers don't use TLS. Throws OPTION_INVALID for invalid files. */
export async function openServerTls(
  values: Values,
  runtime: Runtime,
  log: Log,
): Promise<ServerTls | undefined> {
  const { "tls-cert": cert, "tls-key": key, "tls-ca": ca, "tls-client-auth": clientAuth } = values;
  if (cert === "") return undefined;
  const certificates = await openCertificates({ cert, key, ca }, runtime, log);
  return { certificates, clientAuth };
}

/** The URL prefix of a server, such as `https://`. */
export function schemeOf(api: "http" | "redis", values: Values): string {
  const isSecure = values["tls-cert"] !== "";
  return `${api}${isSecure ? "s" : ""}://`;
}

/** The files for a TLS client, from the options that start with `prefix`. */
export async function readClientTls(
  values: Values,
  prefix: "tls" | "remote" = "tls",
): Promise<Pick<RequestOptions, "ca" | "cert" | "key">> {
  const read = async (part: "ca" | "cert" | "key"): Promise<Buffer | undefined> => {
    const name = `${prefix}-${part}` as const;
    if (values[name] === "") return undefined;
    try {
      return normalizeLines(await readFile(values[name]));
    } catch (cause) {
      throw new CommandError(`--${name} can't be read: ${messageOf(cause)}.`, 1, { cause });
    }
  };
  const [ca, cert, key] = await Promise.all([read("ca"), read("cert"), read("key")]);
  return { ...(ca && { ca }), ...(cert && key && { cert, key }) };
}
