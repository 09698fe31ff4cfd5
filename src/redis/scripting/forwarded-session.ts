/** Represents the client of a forwarded script at the node that runs it. See `forwarding.ts`. */
import { messageOf } from "../../base/errors.ts";
import { everybody, User } from "../../users/user.ts";
import { Call, type Caller, type Handler } from "../execution/call.ts";
import { ReplyBuffer } from "../execution/reply-buffer.ts";
import { Session } from "../execution/session.ts";
import type { Environment } from "./environment.ts";
import type { ForwardedClient } from "./forwarded-wire.ts";

export class ForwardedSession extends Session implements Caller {
  readonly id = 0;
  readonly socket: Session["socket"];
  readonly connectedMs = 0;
  readonly activeMs = 0;
  readonly isClosed = false;
  readonly receivedBytes = 0;
  readonly unsentBytes = 0;
  readonly #environment: Environment;
  readonly #reply: ReplyBuffer<Handler>;
  #reject = (_thrown: unknown): void => {};

  constructor(
    environment: Environment,
    { database, protocol, address, user, sparesLibrary }: ForwardedClient,
  ) {
    super(environment.context, false);
    this.#environment = environment;
    this.#reply = new ReplyBuffer(this.context.buffers, protocol);
    this.socket = { remoteAddress: address, writableLength: 0 };
    this.database = database;
    this.protocol = protocol;
    this.sparesLibrary = sparesLibrary === true;
    this.user = user === undefined ? everybody : new User(user.name, user.rights, "", async () => false);
  }

  /** Runs the handler as an EVAL with these keys, and resolves with its reply. */
  evaluate(keys: readonly Buffer[], handler: Handler): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      const whole = new Call(this, this);
      whole.spec = this.context.commands.named("eval");
      whole.args = [...["eval", "", `${keys.length}`].map((text) => Buffer.from(text)), ...keys];
      whole.database = this.database;
      handler(whole.part(() => resolve(this.#reply.drain()), this.#reply));
    });
  }

  handle(call: Call): void {
    const { name } = call.spec!;
    this.context.counts.of(name).calls++;
    this.#environment.definitions[name]!.handle!(call);
  }

  fail(thrown: unknown): void {
    this.context.log.error(
      { event: "defect-survived", where: "redis", err: thrown },
      `internal error while running a forwarded script: ${messageOf(thrown)}`,
    );
    this.#reject(thrown);
  }

  // There is no connection, and scripts can't call the commands that need one.
  callEnded(): void {}
  callWaits(): void {}
  push(): void {}
  pushShared(): void {}
  endAfterReply(): void {}
  closeWithError(): void {}
  closeForMemory(): void {}
  destroy(): void {}
}
