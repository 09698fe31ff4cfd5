/** Builds the transport for peer links from the node's TLS and secret options. */
import { createSecretKey, type KeyObject } from "node:crypto";
import type { Runtime } from "../base/runtime.ts";
import type { PeerTls } from "../config/config.ts";
import type { LinkProtection } from "../config/release.ts";
import type { Certificates } from "../net/tls/certificates.ts";
import { LiveFiles, type Parse } from "../net/tls/live-files.ts";
import type { Log } from "../telemetry/log.ts";
import { TlsTransport } from "./tls.ts";
import type { Transport } from "./transport.ts";

const protections = { secret: "secret", certificate: "certificate", off: "plain" } as const satisfies Record<
  PeerTls,
  LinkProtection
>;

export interface LinksOptions {
  readonly peerTls: PeerTls;
  /**
   * This node's certificates, required for `certificate`. They are closed with the links, or if opening the
   * links fails.
   */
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
  /** Warnings about files that can't be reloaded. */
  warnings(): readonly string[];
  close(): void;
}

/** Throws OPTION_INVALID if the secret file is unreadable or malformed. */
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

/** Parses one secret per line: the secret to use, then optionally one that is also accepted during a rotation. */
function secretsIn(path: string, content: Buffer): readonly KeyObject[] {
  const lines = content.toString("latin1").split(/\s+/).filter(Boolean);
  if (lines.length < 1 || lines.length > 2 || !lines.every((line) => /^[0-9a-f]{64}$/i.test(line))) {
    throw new Error(
      `${path} must contain one or two lines of 64 hexadecimal digits, as printed by \`openssl rand -hex 32\``,
    );
  }
  return lines.map((line) => createSecretKey(Buffer.from(line, "hex")));
}
