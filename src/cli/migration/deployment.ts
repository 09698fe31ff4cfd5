/**
 * The source or target of a migration: one server, or the primaries of a cluster. Redirections are not followed,
 * because SCAN misses keys whose slots move, and the copy would be incomplete without notice.
 */
import { isIP } from "node:net";
import { formatAddress } from "../../net/addresses.ts";
import { slotCount, slotOf } from "../../ring/partition-map/slots.ts";
import { CommandError } from "../args/command-error.ts";
import { type Argument, Connection, type Endpoint, ignoreRefusal, isRefusal } from "./connection.ts";

type SlotRange = [first: number, last: number, primary: [host: Buffer | null, port: number]];

const keysPerPage = 500;

export class Deployment {
  readonly seed: Connection;
  readonly #endpoint: Endpoint;
  readonly #primaries = new Map<string, Connection>();
  readonly #bySlot = new Array<Connection | undefined>(slotCount).fill(undefined);
  #info = new Map<string, string>();
  #isCluster = false;
  #hasFieldTtls = true;
  #database = 0;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
    this.seed = this.#connectionTo(endpoint);
  }

  get isRingcache(): boolean {
    return this.#info.get("redis_build_id") === "ringcache";
  }

  get isStaleReplica(): boolean {
    return !this.#isCluster && this.#info.get("master_link_status") === "down";
  }

  async open(): Promise<void> {
    await this.seed.open();
    this.#info = await this.seed.info();
    const mode = await this.#mode();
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

  /** HPTTL, or undefined if the server has no field TTLs. */
  async fieldTtls(key: Buffer, fields: readonly Buffer[]): Promise<number[] | undefined> {
    if (!this.#hasFieldTtls) return undefined;
    try {
      return await this.send<number[]>("HPTTL", key, ["FIELDS", fields.length, ...fields]);
    } catch (error) {
      if (!isRefusal(error, "ERR unknown command")) throw error;
      this.#hasFieldTtls = false;
      return undefined;
    }
  }

  /** False if there is no such database. */
  async select(database: number): Promise<boolean> {
    if (database === this.#database) return true;
    try {
      await this.#each((primary) => primary.send("SELECT", [database]));
      this.#database = database;
      return true;
    } catch (error) {
      ignoreRefusal(error);
      if (!this.#isCluster && isRefusal(error, "NOPERM")) {
        throw new CommandError(`${this.seed.address} denies SELECT. Allow it, or end the URL with /0.`, 1);
      }
      // After a failed SELECT, ringcache rejects commands until one succeeds.
      if (this.isRingcache) await this.#each((primary) => primary.send("SELECT", [this.#database]));
      return false;
    }
  }

  /** The databases that have keys. */
  async databases(): Promise<number[]> {
    // The INFO of a ringcache node counts only its own keys.
    if (this.#info.size > 0 && !this.isRingcache) {
      const names = (await this.#each((primary) => primary.info())).flatMap((info) => [...info.keys()]);
      return [...new Set(names)].filter((name) => /^db\d+$/.test(name)).map((name) => Number(name.slice(2)));
    }
    const found: number[] = [];
    for (let database = 0; await this.select(database); database++) {
      if ((await this.size()) > 0) found.push(database);
    }
    return found;
  }

  async size(): Promise<number> {
    return sum(await this.#each((primary) => primary.send<number>("DBSIZE")));
  }

  async evictions(): Promise<number> {
    return sum(await this.#each(async (primary) => Number((await primary.info()).get("evicted_keys") ?? 0)));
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

  async #mode(): Promise<string | undefined> {
    if (this.#info.size > 0) return this.#info.get("redis_mode") ?? this.#info.get("server_mode");
    // No ACL rule denies HELLO.
    const fields = (await this.seed.send<unknown[]>("HELLO", [2])).map(String);
    return fields[fields.indexOf("mode") + 1];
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
