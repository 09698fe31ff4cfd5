/**
 * The source or target of a migration: one server, or the primaries of a cluster. Redirections are not followed,
 * because SCAN misses keys whose slots move, and the copy would be incomplete without notice.
 */
import { isIP } from "node:net";
import { formatAddress } from "../../net/addresses.ts";
import { slotCount, slotOf } from "../../ring/partition-map/slots.ts";
import { CommandError } from "../args/command-error.ts";
import { type Argument, Connection, type Endpoint, ignoreRefusal, isRefusal, Refusal } from "./connection.ts";
import { linkOf, modeOf } from "./server-role.ts";

type SlotRange = [first: number, last: number, primary: [host: Buffer | null, port: number]];

const keysPerPage = 500;
/** A server that accepts this database has too many to try, or ignores SELECT. */
const probedDatabasesMax = 1_024;
/** How Redis, Valkey, Garnet and ringcache say that a database does not exist. */
const noSuchDatabase =
  /out of range|invalid (db|database) index|not allowed in cluster mode|has one database/i;

export class Deployment {
  readonly seed: Connection;
  readonly #endpoint: Endpoint;
  readonly #primaries = new Map<string, Connection>();
  readonly #bySlot = new Array<Connection | undefined>(slotCount).fill(undefined);
  /** Commands that the server doesn't know. */
  readonly #unknown = new Set<string>();
  #info = new Map<string, string>();
  #isCluster = false;
  #database = 0;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
    this.seed = this.#connectionTo(endpoint);
  }

  get isRingcache(): boolean {
    return this.#info.get("redis_build_id") === "ringcache";
  }

  /** Whether INFO counts hashes with field TTLs in the selected database. */
  get reportsFieldTtls(): boolean {
    return /(subexpiry|keys_with_volatile_items)=[1-9]/.test(this.#info.get(`db${this.#database}`) ?? "");
  }

  async open(): Promise<void> {
    await this.seed.open();
    this.#info = await this.seed.info();
    const mode = await modeOf(this.seed, this.#info);
    if (mode === "sentinel")
      throw new CommandError(`${this.seed.address} is a Sentinel, which has no keys.`, 1);
    this.#isCluster = mode === "cluster";
    if (!this.#isCluster) {
      this.#primaries.set(this.seed.address, this.seed);
      return;
    }
    for (const { first, last, endpoint } of await this.#slots()) {
      const address = formatAddress(endpoint);
      if (!this.#primaries.has(address)) this.#primaries.set(address, this.#connectionTo(endpoint));
      this.#bySlot.fill(this.#primaries.get(address), first, last + 1);
    }
    if (this.#bySlot.includes(undefined)) {
      throw new CommandError(`The cluster of ${this.seed.address} has unassigned slots.`, 1);
    }
    await this.#each((primary) => primary.open());
  }

  ownerOf(key: Buffer): Connection {
    return this.#isCluster ? this.#bySlot[slotOf(key)]! : this.seed;
  }

  send<T = unknown>(name: string, key: Buffer, args: readonly Argument[] = []): Promise<T> {
    return this.ownerOf(key).send<T>(name, [key, ...args]);
  }

  /** Undefined if the server doesn't know the command. */
  async sendIfKnown<T>(name: string, key: Buffer, args: readonly Argument[]): Promise<T | undefined> {
    if (this.#unknown.has(name)) return undefined;
    try {
      return await this.send<T>(name, key, args);
    } catch (error) {
      if (!isRefusal(error, "ERR unknown command")) throw error;
      this.#unknown.add(name);
      return undefined;
    }
  }

  /** HPTTL, or undefined if the server lacks it. */
  fieldTtls(key: Buffer, fields: readonly Buffer[], name = "HPTTL"): Promise<number[] | undefined> {
    return this.sendIfKnown(name, key, ["FIELDS", fields.length, ...fields]);
  }

  /** False if there is no such database. */
  async select(database: number): Promise<boolean> {
    const outcome = await this.#trySelect(database);
    if (outcome === "denied")
      throw new CommandError(`${this.seed.address} denies SELECT. Allow it, or end the URL with /0.`, 1);
    return outcome === "selected";
  }

  /** The databases that have keys. Each one is scanned, because INFO and DBSIZE may be missing or incomplete. */
  async databases(): Promise<number[]> {
    const beyond = await this.#trySelect(probedDatabasesMax);
    if (beyond !== "absent") return this.#listedDatabases(beyond);
    const found: number[] = [];
    for (let database = 0; await this.select(database); database++) {
      if (await this.#hasKeys()) found.push(database);
    }
    return found;
  }

  /** Why the server's data may be out of date. A cluster is read from its primaries. */
  async staleness(): Promise<string | undefined> {
    const link = this.#isCluster ? "none" : await linkOf(this.seed);
    if (link === "down") return "is a replica that is disconnected from its primary";
    return link === "unknown" ? "is a replica that doesn't report whether it is in sync" : undefined;
  }

  async size(): Promise<number> {
    return sum(await this.#each((primary) => primary.send<number>("DBSIZE")));
  }

  /** NaN if a primary doesn't report them. */
  async evictions(): Promise<number> {
    return sum(await this.#each(async (primary) => Number((await primary.info()).get("evicted_keys"))));
  }

  /** Pages may be empty, and may repeat keys. */
  async *scan(pattern: string): AsyncGenerator<Buffer[]> {
    for (const primary of this.#primaries.values()) {
      let cursor = "0";
      do {
        const [next, keys] = await primary.send<[Buffer, Buffer[]]>("SCAN", [
          cursor,
          "MATCH",
          pattern,
          "COUNT",
          keysPerPage,
        ]);
        cursor = String(next);
        yield keys;
      } while (cursor !== "0");
    }
  }

  /** Whether any slot has changed its primary since {@link open}. */
  async hasResharded(): Promise<boolean> {
    if (!this.#isCluster) return false;
    return (await this.#slots()).some(({ first, last, endpoint }) =>
      this.#bySlot.slice(first, last + 1).some((owner) => owner?.address !== formatAddress(endpoint)),
    );
  }

  close(): void {
    for (const connection of new Set([this.seed, ...this.#primaries.values()])) connection.close();
  }

  async #trySelect(database: number): Promise<"selected" | "absent" | "denied"> {
    if (database === this.#database) return "selected";
    try {
      await this.#each((primary) => primary.send("SELECT", [database]));
      this.#database = database;
      return "selected";
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      // Some primaries may have switched, and ringcache rejects commands until a SELECT succeeds.
      await this.#each((primary) => primary.send("SELECT", [this.#database]).catch(ignoreRefusal));
      const hasOnlyOne = this.#isCluster && !isRefusal(error, "NOPERM");
      return hasOnlyOne || noSuchDatabase.test(error.message) ? "absent" : "denied";
    }
  }

  /** Lists the databases from INFO, for servers that can't be probed with SELECT. */
  async #listedDatabases(select: "selected" | "denied"): Promise<number[]> {
    const names = (await this.#each((primary) => primary.info())).flatMap((info) => [...info.keys()]);
    const listed = names.filter((name) => /^db\d+$/.test(name)).map((name) => Number(name.slice(2)));
    if (listed.length > 0) return [...new Set([0, ...listed])];
    const reason = select === "denied" ? "denies SELECT" : "accepts any number in SELECT";
    throw new CommandError(
      `${this.seed.address} ${reason}, and its INFO lists no databases. End the URL with the database to copy, as in /0.`,
      1,
    );
  }

  async #hasKeys(): Promise<boolean> {
    for await (const keys of this.scan("*")) if (keys.length > 0) return true;
    return false;
  }

  async #slots(): Promise<{ first: number; last: number; endpoint: Endpoint }[]> {
    const ranges = await this.seed.send<SlotRange[]>("CLUSTER", ["SLOTS"]);
    return ranges.map(([first, last, [host, port]]) => ({
      first,
      last,
      endpoint: { ...this.#endpoint, host: String(host ?? "") || this.#endpoint.host, port },
    }));
  }

  /** A node that announces only an IP address must have a certificate for the host name in the URL. */
  #connectionTo(endpoint: Endpoint): Connection {
    const servername = [endpoint.host, this.#endpoint.host].find((host) => isIP(host) === 0);
    return new Connection({
      ...endpoint,
      tls: endpoint.tls && { ...endpoint.tls, ...(servername && { servername }) },
    });
  }

  #each<T>(ask: (primary: Connection) => Promise<T>): Promise<T[]> {
    return Promise.all(Array.from(this.#primaries.values(), ask));
  }
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
