/** Records how the application's clients and pools connect, also before the rest of the package has been loaded. */
import { Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";

/** The properties of a `pg` client. */
export interface ClientSettings {
  readonly host: string;
  readonly port: number;
  readonly database: string;
  readonly user: string;
  readonly password: string | null | ((parameters: object) => unknown);
  readonly ssl: boolean | ConnectionOptions;
  readonly sslNegotiation: string | undefined;
  readonly enableChannelBinding: boolean | undefined;
  readonly connectionParameters: object;
  /** The client has a socket of the application's making, which may be a tunnel. */
  readonly hasOwnStream: boolean;
}

/** Only failed logins and unused pools can accumulate. */
const unreadMax = 100;

export class SeenClients {
  readonly #settings = new WeakMap<object, ClientSettings>();
  readonly #unread: (() => ClientSettings)[] = [];
  #listener: ((settings: ClientSettings) => void) | undefined;

  /** Call it before the client connects, because `pg` then replaces a password function with its result. */
  addClient(client: { readonly connection: { readonly stream: object } }): void {
    const { stream } = client.connection;
    const settings = copyOf(client, stream.constructor !== Socket || Object.hasOwn(stream, "connect"));
    this.#settings.set(client, settings);
    this.#add(() => settings);
  }

  /** The pool may still be under construction. */
  addPool(
    pool: { readonly options: Record<string, unknown> },
    Client: new (options: object) => object,
  ): void {
    this.#add(() => {
      const { options } = pool;
      // The password isn't enumerable, and the function `stream` may open a connection.
      const client = new Client({ ...options, password: options.password, stream: {} });
      return copyOf(client, options.stream !== undefined);
    });
  }

  /** Also for a client that has connected before this module was loaded. */
  settingsOf(client: object): ClientSettings {
    if (!this.#settings.has(client)) this.#settings.set(client, copyOf(client, false));
    return this.#settings.get(client)!;
  }

  listen(listener: (settings: ClientSettings) => void): void {
    this.#listener = listener;
    this.#deliver();
  }

  #add(read: () => ClientSettings): void {
    if (this.#unread.length < unreadMax || this.#listener !== undefined) this.#unread.push(read);
    void Promise.resolve().then(() => this.#deliver());
  }

  #deliver(): void {
    for (const read of this.#listener === undefined ? [] : this.#unread.splice(0)) {
      try {
        this.#listener!(read());
      } catch {
        // A pool with invalid options, which fails when the application uses it.
      }
    }
  }
}

function copyOf(client: object, hasOwnStream: boolean): ClientSettings {
  const {
    host,
    port,
    database,
    user,
    password,
    ssl,
    sslNegotiation,
    enableChannelBinding,
    connectionParameters,
  } = client as ClientSettings;
  return {
    ...{ host, port, database, user, ssl, sslNegotiation, enableChannelBinding },
    ...{ connectionParameters, hasOwnStream },
    // `pg` calls it as a method.
    password: typeof password === "function" ? password.bind(client) : password,
  };
}
