/** Lets a node's thread use a {@link CredentialSource} of the application's thread, where its password function runs. */
import { MessageChannel, type MessagePort } from "node:worker_threads";
import { messageOf } from "../../../base/errors.ts";
import { raceTimeout, systemRuntime } from "../../../base/runtime.ts";
import type { CredentialSource, Credentials } from "../../../coordination/postgres/credentials.ts";
import { LoginError } from "../../../coordination/postgres/errors.ts";

type Answer = { readonly credentials: Credentials } | { readonly refusal: string };

/** After this long, the application's thread is probably blocked, and the previous credentials are tried. */
const answerMsMax = 1_000;

/** Returns the port for {@link RemoteCredentials}. It answers until `closed` aborts. */
export function serveCredentials(source: CredentialSource, closed: AbortSignal): MessagePort {
  const { port1: port, port2 } = new MessageChannel();
  const followRevocations = (): void =>
    source.revoked.addEventListener("abort", forwardRevocation, { signal: closed });
  const forwardRevocation = (): void => {
    port.postMessage("revoked");
    followRevocations();
  };
  followRevocations();
  port.on("message", async () => port.postMessage(await answerOf(source)));
  port.unref();
  closed.addEventListener("abort", () => port.close());
  return port2;
}

async function answerOf(source: CredentialSource): Promise<Answer> {
  try {
    const credentials = await source.next();
    const [name] =
      Object.entries(credentials.tls?.options ?? {}).find(([, value]) => !isCloneable(value)) ?? [];
    if (name === undefined) return { credentials };
    return {
      refusal: `the client's ssl.${name} can't be passed to ringcache's thread. Set RINGCACHE_DATABASE_URL to a URL with its own TLS parameters`,
    };
  } catch (error) {
    return { refusal: messageOf(error) };
  }
}

function isCloneable(value: unknown): boolean {
  try {
    structuredClone(value);
    return true;
  } catch {
    return false;
  }
}

export class RemoteCredentials implements CredentialSource {
  readonly #port: MessagePort;
  #revocation = new AbortController();
  #waiting: ((answer: Answer) => void)[] = [];
  #latest: Answer | undefined;

  constructor(port: MessagePort) {
    this.#port = port;
    port.on("message", (message: Answer | "revoked") =>
      message === "revoked" ? this.#revoke() : this.#receive(message),
    );
    port.unref();
  }

  get revoked(): AbortSignal {
    return this.#revocation.signal;
  }

  async next(): Promise<Credentials> {
    const asked = new Promise<Answer>((resolve) => this.#waiting.push(resolve));
    this.#port.postMessage("next");
    const answer = await raceTimeout(systemRuntime, asked, answerMsMax, () => undefined);
    const usable = answer ?? this.#latest ?? (await asked);
    if ("refusal" in usable) throw new LoginError(usable.refusal);
    return usable.credentials;
  }

  #receive(answer: Answer): void {
    this.#latest = answer;
    for (const resolve of this.#waiting.splice(0)) resolve(answer);
  }

  #revoke(): void {
    const revocation = this.#revocation;
    this.#revocation = new AbortController();
    this.#latest = undefined;
    revocation.abort();
  }
}
