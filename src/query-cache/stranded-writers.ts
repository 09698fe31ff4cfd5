/** Keeps a process from using its results while another instance is running that can't signal its writes. */
import { RingcacheError } from "../base/errors.ts";
import type { Host } from "../library/requests/host.ts";
import { refusalError } from "./refusals.ts";

/** A refused node has no record between its attempts to join. */
const lingerMs = 5_000;

const joiningError = refusalError("NOT_READY", {
  message: "another instance is joining, and can't signal its writes yet",
  refusal: "anotherIsJoining",
});

export class StrandedWriters {
  readonly #host: Host;
  #refused: { readonly id: string; readonly error: RingcacheError } | undefined;
  #refusedUntilMs = 0;

  constructor(host: Host) {
    this.#host = host;
  }

  /** Why results can't be used now. */
  check(): RingcacheError | undefined {
    const { handle, runtime } = this.#host;
    const node = handle.joining === undefined ? handle.facts.stranded : undefined;
    if (node?.isRefused === true) {
      if (node.id !== this.#refused?.id) this.#refused = { id: node.id, error: refusedError(node.id) };
      this.#refusedUntilMs = runtime.monotonicMs() + lingerMs;
    } else if (this.#refused && runtime.monotonicMs() > this.#refusedUntilMs) this.#refused = undefined;
    return this.#refused?.error ?? (node && joiningError);
  }
}

function refusedError(id: string): RingcacheError {
  return new RingcacheError(
    "JOIN_REFUSED",
    `the instance ${id} is running but can't join the cluster, so it can't signal its writes. See \`ringcache status\`, and connect it, stop it, or give it another platform`,
  );
}
