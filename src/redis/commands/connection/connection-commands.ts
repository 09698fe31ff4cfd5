/** Connection commands other than CLIENT: PING, AUTH, HELLO, SELECT and so on. */

import { RingcacheError } from "../../../base/errors.ts";
import { clientAddress } from "../../../net/addresses.ts";
import { integerOf } from "../../../storage/integer.ts";
import { everybody } from "../../../users/user.ts";
import type { LoginOrigin } from "../../../users/users.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { parseDatabase } from "../../registry/stored-keys.ts";
import { redisVersion } from "../../registry/version.ts";
import { afterMessages } from "../pubsub/pubsub.ts";
import { isClientName, wrongName } from "./client.ts";

const wrongPassword = "WRONGPASS invalid username-password pair or user is disabled.";
const defaultName = Buffer.from(everybody.name);

/**
 * Authenticates the connection and calls `then`, or replies with an error. If no users are configured, the
 * default user accepts any password.
 */
function signIn(call: Call, name: Buffer, password: Buffer, then: () => void): void {
  const { session, context } = call;
  const { users } = context;
  const user = name.toString("latin1");
  if (users === undefined) {
    if (user === everybody.name) then();
    else call.error(wrongPassword);
    return;
  }
  const address = clientAddress(session.socket);
  const from: LoginOrigin = { api: "redis", address, isGone: () => session.isClosed };
  users.signIn({ name: user, password: Buffer.from(password) }, from).then(
    (found) => {
      session.signIn(found);
      then();
    },
    (error: unknown) => {
      if (!(error instanceof RingcacheError)) session.fail(error);
      else if (error.code === "UNAUTHORIZED") {
        context.statistics.authFailures++;
        call.error(wrongPassword);
      } else call.error(`ERR ${error.message}`);
    },
  );
}

/** HELLO [protocol [AUTH user password] [SETNAME name]]: changes nothing unless all arguments are valid. */
function hello(call: Call): void {
  const { args, session } = call;
  let protocol = session.protocol;
  if (args[1] !== undefined) {
    const text = args[1].toString("latin1");
    if (integerOf(args[1]) === undefined) {
      call.error("ERR Protocol version is not an integer or out of range");
      return;
    }
    if (text !== "2" && text !== "3") {
      call.error("NOPROTO unsupported protocol version");
      return;
    }
    protocol = text === "2" ? 2 : 3;
  }
  let credentials: readonly [Buffer, Buffer] | undefined;
  let name: string | undefined;
  for (let i = 2; i < args.length;) {
    const option = args[i]!.toString("latin1");
    if (/^auth$/i.test(option) && i + 2 < args.length) {
      credentials = [args[i + 1]!, args[i + 2]!];
      i += 3;
    } else if (/^setname$/i.test(option) && i + 1 < args.length) {
      name = args[i + 1]!.toString("latin1");
      if (!isClientName(name)) {
        call.error(wrongName("Client names"));
        return;
      }
      i += 2;
    } else {
      call.out.errorLatin1(`ERR Syntax error in HELLO option '${option}'`);
      call.end();
      return;
    }
  }
  const agree = (): void => {
    session.protocol = protocol;
    if (name !== undefined) session.name = name;
    greet(call);
  };
  if (credentials !== undefined) signIn(call, credentials[0], credentials[1], agree);
  else if (session.authenticated) agree();
  else {
    call.error(
      "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
    );
  }
}

function greet(call: Call): void {
  const { session, out } = call;
  out.map(7);
  out.text("server");
  out.text("redis");
  out.text("version");
  out.text(redisVersion);
  out.text("proto");
  out.integer(session.protocol);
  out.text("id");
  out.integer(session.id);
  out.text("mode");
  out.text(session.isClusterAware ? "cluster" : "standalone");
  out.text("role");
  out.text("master");
  out.text("modules");
  out.array(0);
  call.end();
}

export const connectionCommands = defineCommands("connection", {
  ping: {
    summary: "Replies with PONG, or with its argument",
    since: "1.0.0",
    arity: -1,
    flags: "fast",
    categories: "fast connection",
    tips: "request_policy:all_shards response_policy:all_succeeded",
    runsSubscribed: true,
    handle(call) {
      const { args, session } = call;
      if (args.length > 2) call.error("ERR wrong number of arguments for 'ping' command");
      else if (session.subscriptions > 0 && session.protocol === 2) {
        const { out } = call;
        out.array(2);
        out.text("pong");
        if (args[1] === undefined) out.text("");
        else out.bulk(args[1]);
        call.end();
      } else if (args[1] === undefined) call.simple("PONG");
      else call.bulk(args[1]);
    },
  },
  echo: {
    summary: "Replies with its argument",
    since: "1.0.0",
    arity: 2,
    flags: "loading stale fast",
    categories: "fast connection",
    handle: (call) => call.bulk(call.args[1]!),
  },
  quit: {
    summary: "Disconnects after the pending replies",
    since: "1.0.0",
    arity: -1,
    flags: "noscript loading stale fast no_auth allow_busy",
    categories: "fast connection",
    runsInMulti: true,
    runsSubscribed: true,
    runsAlone: true,
    handle: afterMessages((call) => {
      call.session.endAfterReply();
      call.ok();
    }),
  },
  reset: {
    summary: "Puts this connection back into its initial state",
    since: "6.2.0",
    arity: 1,
    flags: "noscript loading stale fast no_auth allow_busy",
    categories: "fast connection",
    runsAlone: true,
    runsInMulti: true,
    runsSubscribed: true,
    handle: afterMessages((call) => {
      call.session.reset();
      // Replies resume with this command's own reply.
      call.muted = false;
      call.simple("RESET");
    }),
  },
  /** The admission check has validated the number. */
  select: {
    summary: "Switches this connection to one of the databases 0 to 15",
    since: "1.0.0",
    arity: 2,
    flags: "loading stale fast",
    categories: "fast connection",
    handle(call) {
      call.session.database = parseDatabase(call.args[1]!) as number;
      call.ok();
    },
  },
  auth: {
    summary: "Logs this connection in with a password and an optional user name",
    since: "1.0.0",
    arity: -2,
    flags: "noscript loading stale fast no_auth allow_busy",
    categories: "fast connection",
    runsAlone: true,
    handle(call) {
      const { args, context } = call;
      if (args.length > 3) call.error("ERR syntax error");
      else if (args.length === 2 && context.users === undefined) {
        call.error(
          "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
        );
      } else signIn(call, args.length === 3 ? args[1]! : defaultName, args.at(-1)!, () => call.ok());
    },
  },
  hello: {
    summary: "Selects RESP2 or RESP3, optionally logs in, and describes the server",
    since: "6.0.0",
    arity: -1,
    flags: "noscript loading stale fast no_auth allow_busy",
    categories: "fast connection",
    runsAlone: true,
    handle: hello,
  },
});
