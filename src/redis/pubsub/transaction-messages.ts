/**
 * The messages of a script or transaction. They are counted at once, but can't be rolled back, so the order is: commit,
 * publish, wait until every receiving node has them, unlock. The next transaction on the same keys can't overtake them.
 */
import type { Transaction } from "../../node/transactions/transaction.ts";
import type { Attempt } from "../execution/call.ts";
import type { Hub, Receivers } from "./hub.ts";
import type { PeerOutbox } from "./outbox.ts";
import type { Publication } from "./topics.ts";

const byTransaction = new WeakMap<Transaction, TransactionMessages>();

/** Returns the message's receivers. Its buffers must not change until the transaction has ended. */
export function publishOnCommit(hub: Hub, attempt: Attempt, publication: Publication): Receivers {
  const { transaction } = attempt;
  if (attempt.defersMessages === true) {
    attempt.defer((part) => hub.publish(publication, () => part.end()));
    return hub.receiversOf(publication);
  }
  const messages = byTransaction.get(transaction) ?? new TransactionMessages(hub, transaction);
  byTransaction.set(transaction, messages);
  return messages.add(publication);
}

class TransactionMessages {
  readonly #hub: Hub;
  readonly #messages: (readonly [Publication, counted: readonly PeerOutbox[]])[] = [];
  #release: (() => void) | undefined;

  constructor(hub: Hub, transaction: Transaction) {
    this.#hub = hub;
    transaction.beforeUnlock = async (isCommitted) => {
      if (isCommitted) await this.#publish();
      this.#release?.();
    };
  }

  add(publication: Publication): Receivers {
    const receivers = this.#hub.receiversOf(publication);
    if (receivers.local + receivers.remote > 0) this.#release ??= this.#hub.holdSubscriptions();
    this.#messages.push([publication, receivers.outboxes]);
    return receivers;
  }

  async #publish(): Promise<void> {
    const used = new Set<PeerOutbox>();
    for (const [publication, counted] of this.#messages) {
      const sent = await new Promise<Receivers>((resolve) =>
        this.#hub.publish(publication, resolve, counted),
      );
      for (const outbox of sent.outboxes) used.add(outbox);
    }
    await this.#hub.whenReceived([...used]);
  }
}
