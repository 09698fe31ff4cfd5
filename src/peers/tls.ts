/**
 * A transport that uses TLS or plain TCP, depending on the peer. The dialing side knows which one the peer
 * expects, and the accepting side detects it from the first byte.
 *
 * A link that is destroyed or receives corrupt data resets its TCP connection, as it does without TLS. A
 * clean close would count as evidence that the process has exited.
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
import { CloseTracker, failedStream, socketOptions, TcpStream, tcpTransport } from "./tcp.ts";
import type {
  ByteStream,
  ConnectSecurity,
  LinkSecrets,
  Listener,
  StreamHandlers,
  Transport,
} from "./transport.ts";

/** TLS 1.2, because Node.js has no pre-shared keys in 1.3. ECDHE provides forward secrecy. */
const secretCipher = "ECDHE-PSK-CHACHA20-POLY1305";
const certificateCiphers = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
/** The cheapest curves. Otherwise the system configuration would choose, even for unauthenticated peers. */
const ecdhCurve = "X25519:prime256v1";
/**
 * The first byte of every TLS connection. A plaintext connection starts with 0, the high byte of the hello's
 * length.
 */
const handshakeByte = 22;
/**
 * An empty CA list. Certificates aren't checked with a pre-shared key, so this avoids the slow loading of the
 * system trust store.
 */
const noAuthorities: string[] = [];
const keyBytes = 32;
const keyNameBytes = 8;

/** TLS gets only derived keys, which don't reveal the secret that authenticates links. */
function derived(secret: KeyObject, purpose: string, sizeBytes: number): Buffer {
  return Buffer.from(hkdfSync("sha256", secret, "", `ringcache ${purpose}`, sizeBytes));
}

/** The PSK identity. It identifies the secret in use, but only to nodes that know that secret. */
function identityOf(clusterName: string, secret: KeyObject): string {
  return `${clusterName}:${derived(secret, "key name", keyNameBytes).toString("hex")}`;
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

  /** Makes an abnormal TLS close reset the TCP connection. Call it as soon as the connection is known to carry TLS. */
  guard(): void {
    const wire = this.#wire;
    const { destroy } = wire;
    // By default, TLS closes the underlying socket cleanly, even after the data was tampered with.
    wire.destroy = (error) => {
      wire.destroy = destroy;
      const hasEnded = this.#tls?.readableEnded === true || this.#tls?.writableEnded === true;
      return hasEnded || wire.readyState !== "open" ? wire.destroy(error) : wire.resetAndDestroy();
    };
  }

  secured(tls: TLSSocket): void {
    this.#tls = tls;
    this.writeTo(tls);
    // Until version 26, Node leaves a connection open after it receives corrupt data.
    tls.on("error", () => this.destroy());
    this.#certificate = tls.getPeerX509Certificate();
    this.protection = isBySecret(tls) ? "secret" : "certificate";
  }

  isCertifiedAs(names: readonly string[]): boolean {
    return this.#certificate !== undefined && isNamed(this.#certificate, names);
  }
}

/** Whether both ends authenticated with the secret instead of certificates. */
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

/** Suffixes of Node and OpenSSL error codes, each with an explanation for the operator. */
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
  /** For outbound connections. */
  #context: SecureContext | undefined;
  #secretContext: SecureContext | undefined;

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
      const ending = new CloseTracker(handlers);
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
    // A failed accept, for example for lack of file descriptors, affects only one connection. Keep listening.
    server.on("error", () => {});
    return { host, port: actualPort, close: async () => void server.close() };
  }

  connect(host: string, port: number, handlers: StreamHandlers, wanted: ConnectSecurity): ByteStream {
    if (wanted.protection === "plain") return tcpTransport.connect(host, port, handlers, wanted);
    const remote = formatAddress({ host, port });
    try {
      const wire = connect({ host, port, ...socketOptions });
      const stream = new TlsStream(wire, remote);
      const ending = new CloseTracker(handlers, explained);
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

  #clientOptions({ platform, secrets, protection, names }: ConnectSecurity): ConnectionOptions {
    const [secret] = secrets;
    if (protection === "secret") {
      this.#secretContext ??= createSecureContext({
        ciphers: secretCipher,
        maxVersion: "TLSv1.2",
        ca: noAuthorities,
      });
      return {
        secureContext: this.#secretContext,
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

  /** Accepts both the secret and certificates, because other nodes may not have switched to certificates yet. */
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
    if (certificates === undefined) return createTlsServer({ ...options, ca: noAuthorities });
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

/**
 * Inbound connections whose TLS handshake is in progress. The limits on unauthenticated links bound their
 * number and duration.
 */
class Handshakes {
  readonly #server: TlsServer;
  /**
   * Keyed by remote address, because Node represents a connection by different objects before and after the
   * handshake.
   */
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

  /** `first` is the data already read from `wire`. */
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
