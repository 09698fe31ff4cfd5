/**
 * Byte streams over TLS between nodes that want that, and plain ones with those that don't. The dialing side knows which of
 * the two the other one wants; the accepting side tells by the first byte.
 *
 * A link that is given up resets the TCP connection below, as without TLS, and so does one whose bytes are no good: a connection that ends in the regular way
 * is evidence that its process is over.
 */
import { hkdfSync, type KeyObject, X509Certificate } from "node:crypto";
import { connect, createServer, isIP, type Socket } from "node:net";
import {
  type ConnectionOptions,
  createSecureContext,
  createServer as createTlsServer,
  type SecureContext,
  type TLSSocket,
  type TlsOptions,
  type Server as TlsServer,
  connect as tlsConnect,
} from "node:tls";
import { isError, RingcacheError } from "../base/errors.ts";
import type { LinkProtection } from "../config/release.ts";
import { formatAddress, formatEnd } from "../net/addresses.ts";
import { listenOn } from "../net/listening.ts";
import type { Certificates } from "../net/tls/certificates.ts";
import type { CertificateExpiry } from "../net/tls/expiry.ts";
import type { LiveFiles } from "../net/tls/live-files.ts";
import { Ending, failedStream, socketOptions, TcpStream, tcpTransport } from "./tcp.ts";
import type { ByteStream, LinkSecrets, Listener, StreamHandlers, Transport, Wanted } from "./transport.ts";

/** TLS 1.2, as Node.js has no pre-shared keys in 1.3. With ECDHE a secret that becomes known later opens nothing that was recorded. */
const secretCipher = "ECDHE-PSK-CHACHA20-POLY1305";
const certificateCiphers = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
/** The cheapest: otherwise the machine's configuration chooses, also for strangers. */
const ecdhCurve = "X25519:prime256v1";
/** What every connection of TLS begins with. A plain one begins with the length of a hello, which is short: with 0. */
const handshakeByte = 22;
/** With the secret nobody's certificate is looked at: those whom the machine trusts needn't be loaded, which takes a while. */
const nobody: string[] = [];
const keyBytes = 32;
const keyNameBytes = 8;

/** What TLS is given is no help to whoever wants to know the secret itself, with which links prove who they are. */
function derived(secret: KeyObject, purpose: string, sizeBytes: number): Buffer {
  return Buffer.from(hkdfSync("sha256", secret, "", `ringcache ${purpose}`, sizeBytes));
}

/** Says which secret a connection is made with, to those who know it. */
function identityOf(platform: string, secret: KeyObject): string {
  return `${platform}:${derived(secret, "key name", keyNameBytes).toString("hex")}`;
}

const keyOf = (secret: KeyObject): Buffer => derived(secret, "tls", keyBytes);

class TlsStream extends TcpStream {
  protection: LinkProtection = "plain";
  readonly #wire: Socket;
  #tls: TLSSocket | undefined;
  #certificate: X509Certificate | undefined;

  constructor(wire: Socket, remote: string) {
    super(wire, remote);
    this.#wire = wire;
  }

  /** To be called once it is clear that the connection carries TLS. */
  guard(): void {
    const wire = this.#wire;
    const { destroy } = wire;
    // TLS closes what is below it by itself, in the regular way, also when somebody has tampered with the bytes.
    wire.destroy = (error) => {
      wire.destroy = destroy;
      const hasEnded = this.#tls?.readableEnded === true || this.#tls?.writableEnded === true;
      return hasEnded || wire.readyState !== "open" ? wire.destroy(error) : wire.resetAndDestroy();
    };
  }

  secured(tls: TLSSocket): void {
    this.#tls = tls;
    this.writeTo(tls);
    // Until version 26, Node leaves a connection open whose bytes are no good.
    tls.on("error", () => this.destroy());
    this.#certificate = tls.getPeerX509Certificate();
    this.protection = isBySecret(tls) ? "secret" : "certificate";
  }

  isCertifiedAs(names: readonly string[]): boolean {
    return this.#certificate !== undefined && isNamed(this.#certificate, names);
  }
}

/** Both ends have proved to know the secret; else the certificates say who they are. */
function isBySecret(tls: TLSSocket): boolean {
  return tls.getCipher().name === secretCipher;
}

function isNamed(certificate: X509Certificate, names: readonly string[]): boolean {
  return names.some((name) =>
    isIP(name) === 0
      ? certificate.checkHost(name, { subject: "never" }) !== undefined
      : certificate.checkIP(name) !== undefined,
  );
}

const unsigned = "the peer's certificate is not signed by a trusted CA";

/** How Node's and OpenSSL's names for them end, and what they are to whoever started the nodes. */
const faults: readonly (readonly [ending: string, fault: string])[] = [
  ["ALERT_UNKNOWN_PSK_IDENTITY", "the two nodes have different secrets"],
  ["ALERT_HANDSHAKE_FAILURE", "the peer sent no certificate"],
  ["CERT_HAS_EXPIRED", "the peer's certificate has expired"],
  ["DEPTH_ZERO_SELF_SIGNED_CERT", unsigned],
  ["SELF_SIGNED_CERT_IN_CHAIN", unsigned],
  ["UNABLE_TO_GET_ISSUER_CERT_LOCALLY", unsigned],
  ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", unsigned],
];

function explained(error: Error): Error {
  const code = String((error as NodeJS.ErrnoException).code);
  const [, fault] = faults.find(([ending]) => code.endsWith(ending)) ?? [];
  return fault === undefined ? error : new RingcacheError("PEER_UNTRUSTED", fault, { cause: error });
}

export interface TlsTransportOptions {
  readonly protection: LinkProtection;
  /** Needed for `certificate`. */
  readonly certificates?: LiveFiles<Certificates> | undefined;
  readonly secrets?: Transport["secrets"];
}

export class TlsTransport implements Transport {
  readonly protection: LinkProtection;
  readonly secrets: Transport["secrets"];
  readonly #certificates: LiveFiles<Certificates> | undefined;
  /** For connections that this side makes. */
  #context: SecureContext | undefined;

  constructor({ protection, certificates, secrets }: TlsTransportOptions) {
    this.protection = protection;
    this.secrets = secrets;
    this.#certificates = certificates;
    certificates?.onChange(() => {
      this.#context = undefined;
    });
  }

  certificates(): readonly CertificateExpiry[] {
    return this.#certificates?.value.expiries ?? [];
  }

  async listen(
    host: string,
    port: number,
    accept: (stream: ByteStream) => StreamHandlers,
    secrets: () => LinkSecrets,
  ): Promise<Listener> {
    const handshakes = new Handshakes(this.#server(secrets));
    const server = createServer(socketOptions, (wire) => {
      const stream = new TlsStream(wire, formatEnd(wire.remoteAddress, wire.remotePort));
      const handlers = accept(stream);
      const ending = new Ending(handlers);
      ending.follow(wire);
      const data = (bytes: Buffer): void => handlers.data(bytes);
      wire.once("data", (first: Buffer) => {
        if (first[0] !== handshakeByte) {
          wire.on("data", data);
          data(first);
          return;
        }
        stream.guard();
        handshakes.begin(wire, first, (tls) => {
          stream.secured(tls);
          ending.follow(tls);
          tls.on("data", data);
        });
      });
    });
    const actualPort = await listenOn(server, "The peer port", host, port);
    // An accept that fails, for want of file descriptors say, concerns one connection; the listener goes on.
    server.on("error", () => {});
    return { host, port: actualPort, close: async () => void server.close() };
  }

  connect(host: string, port: number, handlers: StreamHandlers, wanted: Wanted): ByteStream {
    if (wanted.protection === "plain") return tcpTransport.connect(host, port, handlers, wanted);
    const remote = formatAddress({ host, port });
    try {
      const wire = connect({ host, port, ...socketOptions });
      const stream = new TlsStream(wire, remote);
      const ending = new Ending(handlers, explained);
      ending.follow(wire);
      wire.once("connect", () => {
        stream.guard();
        handlers.accepted?.();
        const tls = tlsConnect({ socket: wire, ...this.#clientOptions(wanted) });
        ending.follow(tls);
        tls.once("secureConnect", () => {
          stream.secured(tls);
          handlers.open?.();
        });
        tls.on("data", (bytes: Buffer) => handlers.data(bytes));
      });
      return stream;
    } catch (error) {
      return failedStream(remote, handlers, isError(error) ? error : new Error(String(error)));
    }
  }

  #clientOptions({ platform, secrets, protection, names }: Wanted): ConnectionOptions {
    const [secret] = secrets;
    if (protection === "secret") {
      return {
        ciphers: secretCipher,
        maxVersion: "TLSv1.2",
        ca: nobody,
        pskCallback: () => ({ psk: keyOf(secret!), identity: identityOf(platform, secret!) }),
        checkServerIdentity: () => undefined,
      };
    }
    this.#context ??= createSecureContext({ ...this.#certificates!.value, minVersion: "TLSv1.3", ecdhCurve });
    return {
      secureContext: this.#context,
      checkServerIdentity: (_host, { raw }) =>
        isNamed(new X509Certificate(raw), names)
          ? undefined
          : new RingcacheError("PEER_UNTRUSTED", `the peer's certificate doesn't name ${names.join(" or ")}`),
    };
  }

  /** Takes both kinds of TLS, as others may not have gone over to certificates yet. */
  #server(known: () => LinkSecrets): TlsServer {
    const options: TlsOptions = {
      ciphers: `${secretCipher}:${certificateCiphers}`,
      ecdhCurve,
      pskCallback: (_socket, identity) => {
        const { platform, secrets } = known();
        const secret = secrets.find((one) => identityOf(platform, one) === identity);
        return secret === undefined ? null : keyOf(secret);
      },
    };
    const certificates = this.#certificates;
    if (certificates === undefined) return createTlsServer({ ...options, ca: nobody });
    const server = createTlsServer({
      ...options,
      ...certificates.value,
      requestCert: true,
      rejectUnauthorized: false,
    });
    certificates.onChange((value) => server.setSecureContext({ ...options, ...value }));
    return server;
  }
}

/** Connections from others that aren't secure yet. Their links bound how many there are, and for how long. */
class Handshakes {
  readonly #server: TlsServer;
  /** By where they come from: Node tells of a connection before its handshake and after it by two objects. */
  readonly #secured = new Map<string, (tls: TLSSocket) => void>();

  constructor(server: TlsServer) {
    this.#server = server;
    server.on("secureConnection", (tls) => {
      const secured = this.#secured.get(originOf(tls));
      if (secured !== undefined && (isBySecret(tls) || tls.authorized)) secured(tls);
      else tls.destroy();
    });
    server.on("tlsClientError", (_error, tls) => tls.destroy());
  }

  /** `first`: what has been read of it. */
  begin(wire: Socket, first: Buffer, secured: (tls: TLSSocket) => void): void {
    const origin = originOf(wire);
    this.#secured.set(origin, secured);
    wire.on("close", () => this.#secured.delete(origin));
    wire.pause();
    wire.unshift(first);
    this.#server.emit("connection", wire);
  }
}

const originOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
