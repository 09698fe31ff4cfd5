/** A private PostgreSQL server, PgBouncer or Pgpool-II, on a free port and in a temporary folder. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { Client } from "pg";
import type { CertificatePaths } from "../certificates.ts";
import { freePort } from "../free-port.ts";
import { ServerFolder } from "./unprivileged-server.ts";

/** The password of the role `app`, which owns the database `app` and is not a superuser. */
export const password = "s3cret-of-app";

export interface PostgresServerOptions {
  /** Another server of `scripts/programs.mjs` than `postgres`. */
  readonly program?: string;
  /** Lines of postgresql.conf. */
  readonly settings?: readonly string[];
  /** Lines of pg_hba.conf that precede the default, which asks for a password. */
  readonly hba?: readonly string[];
  readonly tls?: CertificatePaths;
  /** Where it listens. Default: 127.0.0.1. */
  readonly host?: string;
}

export function urlOf(port: number, user = "app", database = "app"): string {
  return `postgres://${user}:${password}@127.0.0.1:${port}/${database}`;
}

export class PostgresServer {
  readonly #folder: ServerFolder;
  readonly #data: string;
  readonly #options: PostgresServerOptions;
  #port: number;
  #paused: number[] = [];

  static async start(options: PostgresServerOptions = {}): Promise<PostgresServer> {
    const server = new PostgresServer(await freePort(), options);
    try {
      await server.#initialize();
      await server.restart();
      return server;
    } catch (error) {
      await server.stop();
      throw error;
    }
  }

  private constructor(port: number, options: PostgresServerOptions) {
    this.#folder = new ServerFolder(options.program ?? "postgres");
    this.#data = join(this.#folder.path, "data");
    this.#port = port;
    this.#options = options;
  }

  get port(): number {
    return this.#port;
  }

  get url(): string {
    return urlOf(this.#port);
  }

  /** Holds the Unix socket. */
  get folder(): string {
    return this.#folder.path;
  }

  get output(): string {
    return this.#folder.output;
  }

  /** A superuser's session. The caller ends it. */
  async admin(database = "app"): Promise<Client> {
    const client = new Client({
      host: this.folder,
      port: this.#port,
      user: "postgres",
      database,
      ssl: false,
    });
    client.on("error", () => {});
    await client.connect();
    return client;
  }

  /** Runs SQL as a superuser. Returns the rows if it is a single statement. */
  async sql<Row = Record<string, unknown>>(text: string, database = "app"): Promise<Row[]> {
    const client = await this.admin(database);
    try {
      return (await client.query(text)).rows as Row[];
    } finally {
      await client.end();
    }
  }

  /** Runs a client program such as `pg_dump` in {@link folder}. Throws if it fails. */
  run(program: string, ...args: string[]): Promise<void> {
    return this.#folder.run(program, args);
  }

  /** Starts on the same data, after a fast shutdown if it is running. */
  async restart(port = this.#port): Promise<void> {
    await this.terminate();
    this.#port = port;
    const args = [
      "-D",
      this.#data,
      "-p",
      String(port),
      "-k",
      this.folder,
      "-h",
      this.#options.host ?? "127.0.0.1",
    ];
    await this.#folder.start(args, /ready to accept (read.only )?connections/);
  }

  /** A fast shutdown; the data stay. */
  terminate(): Promise<void> {
    this.resume();
    return this.#folder.end("SIGINT");
  }

  /** An immediate shutdown, after which the server needs crash recovery. */
  kill(): Promise<void> {
    this.resume();
    return this.#folder.end("SIGQUIT");
  }

  /** Stops all of the server's processes with SIGSTOP. */
  async pause(): Promise<void> {
    const { pid } = this.#folder;
    process.kill(pid, "SIGSTOP");
    this.#paused = [...childrenOf(pid), pid];
    for (const each of this.#paused) process.kill(each, "SIGSTOP");
  }

  resume(): void {
    for (const pid of this.#paused.splice(0)) process.kill(pid, "SIGCONT");
  }

  /** Replaces the data of a server that isn't running with those of a new installation. */
  async wipe(): Promise<void> {
    rmSync(this.#data, { recursive: true });
    await this.#initialize();
  }

  /** Restarts this server to copy its files, and returns a server with the copy, which isn't running yet. */
  async copy(): Promise<PostgresServer> {
    const copy = new PostgresServer(await freePort(), this.#options);
    await this.terminate();
    await copy.#folder.run("cp", ["-Rp", this.#data, copy.#data]);
    await this.restart();
    return copy;
  }

  /** Starts an asynchronous standby. Restarts this server. */
  async startStandby(): Promise<PostgresServer> {
    const standby = await this.copy();
    standby.#folder.write("data/standby.signal", "");
    const source = `host=${this.folder} port=${this.#port} user=postgres`;
    standby.#folder.write("data/postgresql.auto.conf", `primary_conninfo = '${source}'\n`);
    await standby.restart();
    return standby;
  }

  /** Makes a standby lag from now on. */
  async stopReplication(): Promise<void> {
    await this.sql("ALTER SYSTEM SET primary_conninfo = ''");
    await this.restart();
  }

  async promote(): Promise<void> {
    await this.sql("SELECT pg_promote()");
  }

  /** Ends the server and removes its folder. */
  async stop(): Promise<void> {
    await this.kill();
    this.#folder.remove();
  }

  async #initialize(): Promise<void> {
    const folder = this.#folder;
    const { settings = [], hba = [], tls } = this.#options;
    await folder.run("initdb", [
      "-D",
      this.#data,
      "-U",
      "postgres",
      "-E",
      "UTF8",
      "-A",
      "trust",
      "--no-sync",
    ]);
    const lines = [
      "fsync = off",
      "jit = off",
      "shared_buffers = 16MB",
      "password_encryption = scram-sha-256",
    ];
    if (tls !== undefined) {
      const copy = (name: keyof CertificatePaths): string =>
        folder.write(`${name}.pem`, readFileSync(tls[name]));
      lines.push("ssl = on", `ssl_ca_file = '${copy("ca")}'`);
      lines.push(`ssl_cert_file = '${copy("cert")}'`, `ssl_key_file = '${copy("key")}'`);
    }
    folder.write("data/postgresql.conf", `${[...lines, ...settings].join("\n")}\n`);
    const rules = ["local all,replication postgres trust", ...hba, "local all all scram-sha-256"];
    folder.write("data/pg_hba.conf", `${[...rules, "host all all 127.0.0.1/32 scram-sha-256"].join("\n")}\n`);
    // Without TCP, so that nodes don't see the server before it has their role.
    await folder.start(
      ["-D", this.#data, "-p", String(this.#port), "-k", this.folder, "-h", ""],
      /ready to accept/,
    );
    await this.sql(`CREATE ROLE app LOGIN PASSWORD '${password}'`, "postgres");
    await this.sql("CREATE DATABASE app OWNER app", "postgres");
    await this.terminate();
  }
}

/** A minimal Linux image has no `pgrep`, and macOS has no `/proc`. */
function childrenOf(pid: number): number[] {
  const file = `/proc/${pid}/task/${pid}/children`;
  const listed = existsSync(file) ? readFileSync(file) : execFileSync("pgrep", ["-P", String(pid)]);
  return (String(listed).match(/\d+/g) ?? []).map(Number);
}

export interface PgBouncer {
  readonly url: string;
  readonly port: number;
  /** Holds the Unix socket. */
  readonly folder: string;
  readonly output: string;
  /** Soon leads to another server. Its clients stay connected. */
  redirect(server: PostgresServer): void;
  stop(): Promise<void>;
}

export async function startPgBouncer(
  server: PostgresServer,
  mode: "transaction" | "session",
): Promise<PgBouncer> {
  const folder = new ServerFolder("pgbouncer");
  const port = await freePort();
  const config = [
    "[pgbouncer]",
    "listen_addr = 127.0.0.1",
    `listen_port = ${port}`,
    `unix_socket_dir = ${folder.path}`,
    "auth_type = scram-sha-256",
    `auth_file = ${folder.write("users.txt", `"app" "${password}"\n`)}`,
    `pool_mode = ${mode}`,
    "server_login_retry = 1",
  ];
  const configure = (target: PostgresServer): string =>
    folder.write(
      "pgbouncer.ini",
      ["[databases]", `app = host=127.0.0.1 port=${target.port}`, ...config, ""].join("\n"),
    );
  await folder.start([configure(server)], /process up/);
  return {
    url: urlOf(port),
    folder: folder.path,
    port,
    get output() {
      return folder.output;
    },
    redirect(target) {
      configure(target);
      process.kill(folder.pid, "SIGHUP");
    },
    async stop() {
      await folder.end("SIGKILL");
      folder.remove();
    },
  };
}

/** Starts Pgpool-II. With `both`, it chooses a server for each SELECT. */
export async function startPgpool(
  primary: PostgresServer,
  standby: PostgresServer,
  readsFrom: "primary" | "standby" | "both",
  settings: readonly string[] = [],
) {
  const folder = new ServerFolder("pgpool");
  const port = await freePort();
  const backends = Object.entries({ primary, standby }).flatMap(([name, server], i) => [
    `backend_hostname${i} = '127.0.0.1'`,
    `backend_port${i} = ${server.port}`,
    `backend_weight${i} = ${[name, "both"].includes(readsFrom) ? 1 : 0}`,
  ]);
  const config = [
    "backend_clustering_mode = 'streaming_replication'",
    "listen_addresses = '127.0.0.1'",
    `port = ${port}`,
    `pcp_port = ${await freePort()}`,
    ...["socket_dir", "pcp_socket_dir", "logdir"].map((name) => `${name} = '${folder.path}'`),
    `pid_file_name = '${folder.path}/pgpool.pid'`,
    `pool_passwd = '${folder.write("pool_passwd", `app:TEXT${password}\n`)}'`,
    "num_init_children = 16",
    "sr_check_user = 'app'",
    "sr_check_database = 'app'",
    `statement_level_load_balance = ${readsFrom === "both"}`,
    ...backends,
    ...settings,
  ];
  const file = folder.write("pgpool.conf", `${config.join("\n")}\n`);
  await folder.start(["-n", "-f", file, "-F", folder.write("pcp.conf", "")], /successfully started/);
  return {
    url: urlOf(port),
    async stop() {
      await folder.end("SIGQUIT");
      folder.remove();
    },
  };
}
