/**
 * A simulated TCP network whose links can be slowed, cut or reset. Data arrives complete and in order, or the
 * stream closes. As with real TCP, a cut link reports no error and delivers the data once it heals.
 */
import { RingcacheError } from "../../../src/base/errors.ts";
import type { ByteStream, Listener, StreamHandlers, Transport } from "../../../src/peers/transport.ts";
import type { Random } from "../random.ts";
import type { SimNode, Simulation } from "./sim-runtime.ts";
import { closedCleanly, failure, SimStream, type Wire } from "./sim-stream.ts";

/** How bytes travel from one host to another. */
export interface LinkProfile {
  readonly delayMs: number;
  /** The maximum random delay added to each chunk. */
  readonly jitterMs: number;
  readonly bytesPerMs: number;
}

export const fastLink: LinkProfile = { delayMs: 0.1, jitterMs: 0.2, bytesPerMs: 100_000 };

const chunkBytesMax = 64 * 1024;

interface Bound {
  readonly node: SimNode;
  readonly accept: (stream: ByteStream) => StreamHandlers;
}

export class SimNetwork implements Wire {
  /** For links without a profile of their own. */
  profile: LinkProfile = fastLink;
  /** The probability, per connection, that a crash loses the data in flight from that process. */
  lossAtCrash = 0;
  /** The maximum number of chunks into which a write is split at random. */
  splitsMax = 3;
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #bound = new Map<string, Bound>();
  readonly #streams = new Set<SimStream>();
  /** Streams, including closed ones, with data held back by a cut. */
  readonly #stuck = new Set<SimStream>();
  readonly #profiles = new Map<string, LinkProfile>();
  readonly #cuts = new Set<string>();
  /** Hosts whose firewall rejects traffic as if the port were closed. */
  readonly #rejecting = new Set<string>();
  /** Hosts whose address leads every other machine to itself, as 127.0.0.1 does. */
  readonly #misrouted = new Set<string>();
  readonly #vanished = new Set<string>();
  /** Connection attempts waiting for a cut to heal. */
  #waiting: { readonly path: string; readonly run: () => void }[] = [];
  #nextPort = 40_000;

  constructor(sim: Simulation) {
    this.#sim = sim;
    this.#random = sim.random.fork();
  }

  /**
   * The transport for one process. It always listens on the process's host, whatever address is requested.
   */
  transportOf(node: SimNode): Transport {
    node.onCrash(() => this.#crashed(node));
    return {
      listen: async (_host, port, accept) => this.#listen(node, port, accept),
      connect: (host, port, handlers) => this.#connect(node, host, port, handlers),
    };
  }

  /** The number of open streams that this process has. */
  openStreams(node: SimNode): number {
    return [...this.#streams].filter((stream) => stream.node === node).length;
  }

  setLink(from: string, to: string, profile: LinkProfile | undefined): void {
    if (profile === undefined) this.#profiles.delete(`${from}>${to}`);
    else this.#profiles.set(`${from}>${to}`, profile);
  }

  /** Nothing gets from `from` to `to` until the cut is healed; the other direction is untouched. */
  cutOneWay(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`);
  }

  /** No host of one group reaches one of another group. */
  partition(...groups: readonly (readonly string[])[]): void {
    for (const group of groups) {
      for (const other of groups) {
        if (group === other) continue;
        for (const from of group) for (const to of other) this.cutOneWay(from, to);
      }
    }
  }

  heal(from?: string, to?: string): void {
    if (from !== undefined && to !== undefined) this.#cuts.delete(`${from}>${to}`);
    else this.#cuts.clear();
    if (from === undefined) this.#sim.trace("net", "healed");
    for (const stream of [...this.#stuck]) this.#unstick(stream);
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { path, run } of waiting) this.#whenHealed(path, run);
  }

  /**
   * Resets every stream between the two hosts, like a firewall that lost its state. Data in flight is lost.
   */
  reset(a: string, b: string): void {
    this.#sim.trace("net", `reset ${a}-${b}`);
    for (const stream of [...this.#streams]) {
      const { host } = stream.node;
      const between = (host === a && stream.remoteHost === b) || (host === b && stream.remoteHost === a);
      if (between && stream.other !== undefined) stream.close(failure("ECONNRESET"));
    }
  }

  /**
   * Answers all traffic to the host with a reset, as if the port were closed. The host isn't notified and its
   * own traffic still arrives, so a stream with no traffic towards it looks healthy at both ends.
   */
  reject(host: string): void {
    this.#rejecting.add(host);
  }

  accept(host: string): void {
    this.#rejecting.delete(host);
  }

  /** Leaves all further attempts to connect to the host unanswered. What it has sent still arrives. */
  vanish(host: string): void {
    this.#vanished.add(host);
  }

  /** Makes other hosts connect to themselves when they use this host's address. */
  misroute(host: string): void {
    this.#misrouted.add(host);
    this.#breakAll(host);
  }

  restoreRoute(host: string): void {
    this.#misrouted.delete(host);
  }

  #breakAll(host: string): void {
    const others = new Set([...this.#streams].map(({ node }) => node.host));
    for (const other of others) if (other !== host) this.reset(host, other);
  }

  isCut(from: string, to: string): boolean {
    return this.#cuts.has(`${from}>${to}`);
  }

  cut(bytes: Buffer): Buffer[] {
    let splits = this.#random.integer(0, this.splitsMax - 1);
    if (splits === 0 && bytes.length <= chunkBytesMax) return [bytes];
    const chunks: Buffer[] = [];
    let from = 0;
    while (from < bytes.length) {
      const leftBytes = bytes.length - from;
      const size = splits > 0 ? this.#random.integer(1, leftBytes) : leftBytes;
      splits--;
      const to = from + Math.min(size, chunkBytesMax);
      // Copy, because the receiver may modify its buffer.
      chunks.push(Buffer.from(bytes.subarray(from, to)));
      from = to;
    }
    return chunks;
  }

  carry(from: SimStream, sizeBytes: number, arrive: (other: SimStream) => void): void {
    const { other } = from;
    if (other === undefined) return;
    if (this.#isRejected(from.node.host, other.node.host)) {
      this.#after(from.node.host, other.node.host, () => from.close(failure("ECONNRESET")));
      return;
    }
    const { delayMs, jitterMs, bytesPerMs } = this.#profileOf(from.node.host, other.node.host);
    const nowMs = this.#sim.nowMs;
    // Chunks queue for the link's bandwidth, but their propagation delays overlap.
    const travelMs = delayMs + this.#random.between(0, jitterMs);
    from.arrivesAtMs = Math.max(nowMs + travelMs, from.arrivesAtMs) + sizeBytes / bytesPerMs;
    const serial = ++from.sent;
    this.#sim.schedule(from.arrivesAtMs - nowMs, () => {
      const deliver = (): void => {
        if (serial <= from.lostUpTo) return;
        if (other.isClosed) this.#answerStray(from, other);
        else other.node.run(() => arrive(other));
      };
      if (from.stuck.length > 0 || this.isCut(from.node.host, other.node.host)) {
        from.stuck.push(deliver);
        this.#stuck.add(from);
      } else deliver();
    });
  }

  /** Answers data for a closed connection with a reset, if the return path works. */
  #answerStray(from: SimStream, other: SimStream): void {
    const [there, here] = [other.node.host, from.node.host];
    if (from.isClosed || this.#isRejected(there, here) || this.isCut(there, here)) return;
    this.#after(there, here, () => from.close(failure("ECONNRESET")));
  }

  forget(stream: SimStream): void {
    this.#streams.delete(stream);
  }

  #listen(node: SimNode, asked: number, accept: Bound["accept"]): Listener {
    const port = asked === 0 ? this.#nextPort++ : asked;
    const key = `${node.host}:${port}`;
    if (this.#bound.has(key)) {
      throw new RingcacheError("PORT_UNUSABLE", `can't listen on ${key}: another process listens there`);
    }
    const bound: Bound = { node, accept };
    this.#bound.set(key, bound);
    const close = async (): Promise<void> => {
      if (this.#bound.get(key) === bound) this.#bound.delete(key);
    };
    return { host: node.host, port, close };
  }

  #connect(node: SimNode, asked: string, port: number, handlers: StreamHandlers): ByteStream {
    const host = this.#misrouted.has(asked) ? node.host : asked;
    const near = new SimStream(this, node, host, port);
    near.handlers = handlers;
    this.#streams.add(near);
    // The kernels complete the handshake even if a process is paused.
    this.#after(node.host, host, () => {
      this.#whenHealed(`${node.host}>${host}`, () => {
        if (this.#vanished.has(host)) return;
        const bound = this.#isRejected(node.host, host) ? undefined : this.#bound.get(`${host}:${port}`);
        if (bound === undefined) this.#refuse(near);
        else if (!near.isClosed) this.#accept(near, bound);
      });
    });
    return near;
  }

  #accept(near: SimStream, bound: Bound): void {
    const far = new SimStream(this, bound.node, near.node.host, this.#nextPort++);
    near.other = far;
    far.other = near;
    this.#streams.add(far);
    bound.node.after(0, () => {
      if (far.isClosed) return;
      far.handlers = bound.accept(far);
      far.opened();
    });
    // The open event must precede any data from the other side.
    this.carry(far, 0, () => {
      near.opened();
      near.handlers?.open?.();
    });
  }

  #refuse(near: SimStream): void {
    const { remoteHost, node } = near;
    this.#after(remoteHost, node.host, () => {
      this.#whenHealed(`${remoteHost}>${node.host}`, () => near.close(failure("ECONNREFUSED", true)));
    });
  }

  #after(from: string, to: string, run: () => void): void {
    const { delayMs, jitterMs } = this.#profileOf(from, to);
    this.#sim.schedule(delayMs + this.#random.between(0, jitterMs), run);
  }

  #isRejected(from: string, to: string): boolean {
    return from !== to && this.#rejecting.has(to);
  }

  #profileOf(from: string, to: string): LinkProfile {
    return this.#profiles.get(`${from}>${to}`) ?? this.profile;
  }

  #whenHealed(path: string, run: () => void): void {
    if (this.#cuts.has(path)) this.#waiting.push({ path, run });
    else run();
  }

  #unstick(stream: SimStream): void {
    if (stream.other !== undefined && this.isCut(stream.node.host, stream.other.node.host)) return;
    for (const deliver of stream.stuck.splice(0)) deliver();
    this.#stuck.delete(stream);
  }

  /** The kernel closes what the process had open. */
  #crashed(node: SimNode): void {
    for (const [key, bound] of [...this.#bound]) if (bound.node === node) this.#bound.delete(key);
    for (const stream of [...this.#streams]) {
      if (stream.node !== node || stream.isClosed) continue;
      // Closing a socket with unread data resets the connection and discards its outgoing data.
      const isReset = this.#random.chance(this.lossAtCrash);
      if (isReset) stream.lostUpTo = stream.sent;
      stream.sendClose(isReset ? failure("ECONNRESET") : closedCleanly);
      stream.close(closedCleanly);
    }
  }
}
