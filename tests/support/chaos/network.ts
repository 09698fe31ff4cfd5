/**
 * Emulates several machines on one Linux host, as network namespaces attached to a bridge. Traffic between
 * two machines can be dropped silently, in one or both directions, by giving the sender a nonexistent MAC
 * address for the receiver.
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { appendFileSync, mkdirSync, rmSync } from "node:fs";

/** A MAC address that no interface has. */
const unusedMacAddress = "02:00:5e:00:53:99";

/** Why network namespaces are unavailable here, or undefined if they work. */
export function whyNoNetwork(): string | undefined {
  if (process.platform !== "linux") return `network namespaces need Linux; this is ${process.platform}`;
  if (process.getuid?.() !== 0) return "creating network namespaces needs root";
  const version = spawnSync("ip", ["-V"], { encoding: "utf8" });
  if (version.error !== undefined) return "there is no `ip` (Debian's package iproute2)";
  try {
    new Network(["try"]).remove();
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
  return undefined;
}

export interface NetworkOptions {
  /** Machines have only IPv6 addresses. */
  readonly ipv6?: boolean;
  /**
   * Gives each machine a bridge of this name, listed before its real interface and with the same address on
   * all machines.
   */
  readonly bridge?: string;
}

const ipv6Subnet = `fd00:213:${process.pid.toString(16).slice(-4)}`;
/** Docker's default bridge address. */
const bridgeAddress = "172.17.0.1/16";

export class Network {
  readonly #options: NetworkOptions;
  readonly #names: readonly string[];
  /** The third octet of this network's addresses. It is also part of its interface and namespace names. */
  readonly #number: number;
  /** Removes everything if this process dies without doing so: its end of the pipe closes. */
  readonly #watchdog: ChildProcess;

  constructor(names: readonly string[], options: NetworkOptions = {}) {
    this.#names = names;
    this.#options = options;
    this.#number = reserveNumber();
    const bridge = this.#bridge;
    const removals = this.#removals().map((args) => `ip ${args.join(" ")}`);
    const script = `read -r _; ${removals.join("; ")}; rm -rf ${names.map((name) => this.#files(name)).join(" ")}`;
    this.#watchdog = spawn("sh", ["-c", script], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
    try {
      ip("addr", "add", `${subnet(this.#number)}.1/24`, "dev", bridge);
      if (options.ipv6) ip("addr", "add", `${ipv6Subnet}::1/64`, "dev", bridge, "nodad");
      ip("link", "set", bridge, "up");
      for (const name of names) this.#add(name, bridge);
    } catch (error) {
      this.remove();
      throw error;
    }
  }

  #add(name: string, bridge: string): void {
    const namespace = this.#namespace(name);
    const port = this.#port(name);
    ip("netns", "add", namespace);
    const { bridge: own, ipv6 = false } = this.#options;
    if (own !== undefined) {
      ip("-n", namespace, "link", "add", own, "type", "bridge");
      ip("-n", namespace, "addr", "add", bridgeAddress, "dev", own);
      ip("-n", namespace, "link", "set", own, "up");
    }
    ip("link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", namespace);
    ip("link", "set", port, "master", bridge, "up");
    ip("-n", namespace, "link", "set", "lo", "up");
    const address = ipv6 ? [`${this.address(name)}/64`, "nodad"] : [`${this.address(name)}/24`];
    ip("-n", namespace, "addr", "add", ...address, "dev", "eth0");
    ip("-n", namespace, "link", "set", "eth0", "up");
  }

  address(name: string): string {
    const last = 10 + this.#names.indexOf(name);
    return this.#options.ipv6 ? `${ipv6Subnet}::${last}` : `${subnet(this.#number)}.${last}`;
  }

  /** The address at which the machines reach the test process. */
  get gateway(): string {
    return `${subnet(this.#number)}.1`;
  }

  /** The command prefix that runs a program on the machine. The process ID is preserved. */
  launcher(name: string): string[] {
    return ["ip", "netns", "exec", this.#namespace(name)];
  }

  /** Makes `host` resolve to `address` for processes that start on `machine` from now on. */
  name(host: string, machine: string, address: string): void {
    const files = this.#files(machine);
    mkdirSync(files, { recursive: true });
    appendFileSync(`${files}/hosts`, `127.0.0.1 localhost\n${address} ${host}\n`);
  }

  /** From now on nothing that `from` sends to `to` arrives. */
  cut(from: string, to: string): void {
    const target = ["lladdr", unusedMacAddress, "dev", "eth0", "nud", "permanent"];
    ip("-n", this.#namespace(from), "neigh", "replace", this.address(to), ...target);
  }

  heal(from: string, to: string): void {
    ip("-n", this.#namespace(from), "neigh", "del", this.address(to), "dev", "eth0");
  }

  /**
   * Adds a firewall rule on machine `name` that answers packets from `from` with a TCP reset, on both new and
   * established connections. Outgoing packets are unaffected.
   */
  reject(name: string, from: readonly string[]): void {
    const sources = from.map((one) => this.address(one)).join(", ");
    const rules = [
      "add table inet rejecting",
      "add chain inet rejecting input { type filter hook input priority 0; }",
      `add rule inet rejecting input ip saddr { ${sources} } meta l4proto tcp reject with tcp reset`,
    ].join("\n");
    run("ip", ["netns", "exec", this.#namespace(name), "nft", "-f", "-"], rules);
  }

  /** New connections to machine `name` are neither accepted nor refused. Established ones still work, and can close. */
  ignoreConnections(name: string): void {
    const rules = [
      "add table inet ignoring",
      "add chain inet ignoring input { type filter hook input priority 0; }",
      "add rule inet ignoring input tcp flags & (syn | ack) == syn drop",
    ].join("\n");
    run("ip", ["netns", "exec", this.#namespace(name), "nft", "-f", "-"], rules);
  }

  accept(name: string): void {
    run("ip", ["netns", "exec", this.#namespace(name), "nft", "delete", "table", "inet", "rejecting"]);
  }

  remove(): void {
    this.#watchdog.kill("SIGKILL");
    for (const args of this.#removals()) spawnSync("ip", args);
    for (const name of this.#names) rmSync(this.#files(name), { recursive: true, force: true });
  }

  /**
   * Links are deleted explicitly, because a deleted namespace lives on until its last TCP connection has
   * timed out.
   */
  #removals(): string[][] {
    const links = [...this.#names.map((name) => this.#port(name)), this.#bridge];
    return [
      ...links.map((link) => ["link", "del", link]),
      ...this.#names.map((name) => ["netns", "del", this.#namespace(name)]),
    ];
  }

  /** The bridge side of a machine's veth pair. */
  #port(name: string): string {
    return `${this.#bridge}.${this.#names.indexOf(name)}`;
  }

  get #bridge(): string {
    return bridgeOf(this.#number);
  }

  /** The folder whose files override those in /etc for the machine's processes. */
  #files(name: string): string {
    return `/etc/netns/${this.#namespace(name)}`;
  }

  #namespace(name: string): string {
    return `ringcache.${this.#number}.${name}`;
  }
}

function ip(...args: string[]): string {
  return run("ip", args);
}

function run(command: string, args: readonly string[], input = ""): string {
  const { status, stdout, stderr, error } = spawnSync(command, args, { encoding: "utf8", input });
  if (status !== 0) throw new Error(`${command} ${args.join(" ")}: ${error?.message ?? stderr.trim()}`);
  return stdout;
}

function subnet(number: number): string {
  return `10.213.${number}`;
}

/** The kernel limits interface names to 15 characters, including the port suffix. */
function bridgeOf(number: number): string {
  return `ringcache${number}`;
}

/**
 * Reserves a network number by creating its bridge. Bridge names are unique, so this is safe against
 * concurrent processes.
 */
function reserveNumber(): number {
  const used = ip("-4", "-o", "addr");
  let why = "10.213.0.0/16 is in use here";
  for (let number = 0; number < 256; number++) {
    if (used.includes(` ${subnet(number)}.`)) continue;
    const { status, stderr } = spawnSync("ip", ["link", "add", bridgeOf(number), "type", "bridge"], {
      encoding: "utf8",
    });
    if (status === 0) return number;
    why = stderr.trim();
    if (!why.includes("File exists")) break;
  }
  throw new Error(why);
}
