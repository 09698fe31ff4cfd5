/** How a node's links to the others are protected, as its options say. */
import { createSecretKey, type KeyObject } from "node:crypto";
import type { Runtime } from "../base/runtime.ts";
import type { LinkProtection } from "../config/release.ts";
import type { Certificates } from "../net/tls/certificates.ts";
import { LiveFiles, type Parse } from "../net/tls/live-files.ts";
import type { Log } from "../telemetry/log.ts";
import { TlsTransport } from "./tls.ts";
import type { Transport } from "./transport.ts";

/**
 * `secret`: TLS with the platform's secret. `certificate`: with certificates at both ends. `off`: none among nodes that all have it off. Two nodes
 * that differ use the secret.
 */
export const peerTlsModes = ["secret", "certificate", "off"] as const;
export type PeerTls = (typeof peerTlsModes)[number];

const protections = { secret: "secret", certificate: "certificate", off: "plain" } as const satisfies Record<
  PeerTls,
  LinkProtection
>;

export interface LinksOptions {
  readonly peerTls: PeerTls;
  /** Of this node; needed for `certificate`. They are closed with the links, or if these can't be opened. */
  readonly certificates: LiveFiles<Certificates> | undefined;
  /** The file with the peer secret; empty: it is in the coordination store. */
  readonly secretFile: string;
  readonly runtime: Runtime;
  readonly log: Log;
}

export interface Links {
  readonly transport: Transport;
  /** Reads the secret and the certificates again. */
  reload(): Promise<void>;
  /** About files that can't be reloaded. */
  warnings(): readonly string[];
  close(): void;
}

/** Throws OPTION_INVALID if the file of the secret is no good. */
export async function openLinks({
  peerTls,
  certificates,
  secretFile,
  ...rest
}: LinksOptions): Promise<Links> {
  let files: LiveFiles<readonly KeyObject[]> | undefined;
  const close = (): void => {
    certificates?.close();
    files?.close();
  };
  try {
    if (secretFile !== "") {
      const parse: Parse<readonly KeyObject[]> = ([content]) => secretsIn(secretFile, content!);
      const what = "the peer link secret";
      files = await LiveFiles.open({ what, paths: [secretFile], parse, ...rest });
    }
    const own = files;
    const secrets = own && ((): readonly KeyObject[] => own.value);
    const transport = new TlsTransport({ protection: protections[peerTls], certificates, secrets });
    const reload = async (): Promise<void> =>
      void (await Promise.all([own?.reload(), certificates?.reload()]));
    const warnings = (): string[] => [own, certificates].flatMap((file) => file?.warnings() ?? []);
    return { transport, reload, warnings, close };
  } catch (error) {
    close();
    throw error;
  }
}

/** One to a line: the one to use, and one that others may still use, or use already. */
function secretsIn(path: string, content: Buffer): readonly KeyObject[] {
  const lines = content.toString("latin1").split(/\s+/).filter(Boolean);
  if (lines.length < 1 || lines.length > 2 || !lines.every((line) => /^[0-9a-f]{64}$/i.test(line))) {
    throw new Error(
      `${path} must contain one or two lines of 64 hexadecimal digits, as printed by \`openssl rand -hex 32\``,
    );
  }
  return lines.map((line) => createSecretKey(Buffer.from(line, "hex")));
}
