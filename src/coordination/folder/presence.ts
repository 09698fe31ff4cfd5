/**
 * Presence among the processes of one machine: each listens on a local socket, which the kernel closes when the process
 * ends. The sockets are not in the coordination folder, because a process must not seem absent when that is deleted,
 * full or read-only, and because its path may be too long for a socket.
 */
import { createHash } from "node:crypto";
import { connect, createServer, type Socket } from "node:net";
import { type Runtime, raceTimeout, type Timer } from "../../base/runtime.ts";
import type { Presence } from "../coordination.ts";
import { requireBucketName } from "../names.ts";
import { removeQuietly, systemCodeOf } from "./files.ts";

const listenRetryMs = 250;
/** The size of `sun_path`. Abstract socket names are padded to it, and all releases must agree on the name. */
const abstractNameLength = 108;

interface Probe {
  readonly socket: Socket;
  readonly result: Promise<Presence>;
}

export class LocalPresence {
  readonly #runtime: Runtime;
  readonly #os: NodeJS.Platform;
  readonly #registrations = new Set<() => void>();
  /** One connection per name, kept until it is answered: macOS refuses connections once a paused process's backlog is full. */
  readonly #probes = new Map<string, Probe>();
  #isClosed = false;

  constructor(runtime: Runtime, os: NodeJS.Platform = process.platform) {
    this.#runtime = runtime;
    this.#os = os;
  }

  registerPresence(name: string): () => void {
    const path = this.#pathOf(name);
    if (this.#isClosed) return () => {};
    let retry: Timer | undefined;
    const server = createServer((socket) =>
      socket
        .on("error", () => {})
        .end("1")
        .unref(),
    ).unref();
    // Without `exclusive`, the primary of node:cluster would own the socket.
    const listen = (): void => void server.listen({ path, exclusive: true });
    const stop = (): void => {
      if (!this.#registrations.delete(stop)) return;
      retry?.cancel();
      server.close();
    };
    server.on("error", () => {
      if (!server.listening && this.#registrations.has(stop))
        retry = this.#runtime.after(listenRetryMs, listen);
    });
    this.#registrations.add(stop);
    listen();
    return stop;
  }

  async probePresence(name: string, timeoutMs: number): Promise<Presence> {
    const path = this.#pathOf(name);
    if (this.#isClosed) return "unknown";
    const probe = this.#probes.get(path) ?? this.#probe(path);
    return raceTimeout(this.#runtime, probe.result, timeoutMs, () => "unknown");
  }

  close(): void {
    this.#isClosed = true;
    for (const stop of [...this.#registrations]) stop();
    for (const { socket } of this.#probes.values()) socket.destroy();
  }

  #probe(path: string): Probe {
    const socket = connect({ path }).unref();
    const result = new Promise<Presence>((resolve) => {
      const end = (presence: Presence): void => {
        if (this.#probes.get(path)?.socket === socket) this.#probes.delete(path);
        socket.destroy();
        resolve(presence);
      };
      socket.on("data", () => end("present")).on("close", () => end("unknown"));
      socket.on("error", (error) => {
        const code = systemCodeOf(error);
        // A socket's file outlives a killed process.
        if (code === "ECONNREFUSED" && path.startsWith("/")) removeQuietly(path);
        end(code === "ECONNREFUSED" || code === "ENOENT" ? "absent" : "unknown");
      });
    });
    const probe = { socket, result };
    this.#probes.set(path, probe);
    return probe;
  }

  #pathOf(name: string): string {
    requireBucketName(name);
    const id = `ringcache-${createHash("sha256").update(name).digest("hex").slice(0, 32)}`;
    if (this.#os === "linux") return `\0${id}`.padEnd(abstractNameLength, "-");
    // `TMPDIR` is ignored, because it can differ between processes.
    return this.#os === "win32" ? `\\\\.\\pipe\\${id}` : `/tmp/${id}.sock`;
  }
}
