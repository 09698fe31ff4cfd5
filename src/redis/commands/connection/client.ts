/** The CLIENT subcommands that inspect connections and configure the current one. */

import { formatEnd } from "../../../net/addresses.ts";
import { switchOf, textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { Session } from "../../execution/session.ts";
import { hubOf } from "../../pubsub/hub.ts";
import { watchedBy } from "../transactions/transactions.ts";

const nameLengthMax = 1_024;
/** Clients that CLIENT LIST describes per chunk. */
const clientsPerChunk = 32;

export const types: ReadonlySet<string> = new Set(["normal", "master", "slave", "replica", "pubsub"]);

/**
 * A name is printable ASCII without spaces. Its length is limited because it is kept for the life of the
 * connection.
 */
export function isClientName(text: string): boolean {
  return text.length <= nameLengthMax && /^[!-~]*$/.test(text);
}

export function wrongName(what: string): string {
  return `ERR ${what} cannot contain spaces, newlines or special characters.`;
}

function latin1(call: Call, text: string): void {
  call.bulk(Buffer.from(text, "latin1"));
}

/** CLIENT LIST [TYPE type] [ID id...]. */
function list(call: Call): void {
  const { args, context } = call;
  let shown = [...context.sessions.values()];
  if (args.length > 2) {
    const option = textOf(args[2]!).toLowerCase();
    if (option === "type" && args.length === 4) {
      const type = textOf(args[3]!);
      if (!types.has(type.toLowerCase())) {
        call.out.errorLatin1(unknownType(type));
        call.end();
        return;
      }
      shown = shown.filter((session) => typeOf(session) === type.toLowerCase());
    } else if (option === "id" && args.length > context.limits.clientsMax + 3) {
      call.error("ERR too many client IDs");
      return;
    } else if (option === "id" && args.length > 3) {
      const ids = args.slice(3).map((id) => (/^[1-9]\d{0,15}$/.test(textOf(id)) ? Number(textOf(id)) : 0));
      if (ids.includes(0)) {
        call.error("ERR Invalid client ID");
        return;
      }
      shown = [...new Set(ids)].flatMap((id) => context.sessions.get(id) ?? []);
    } else {
      call.error("ERR syntax error");
      return;
    }
  }
  let text = "";
  const next = (from: number): void => {
    for (const session of shown.slice(from, from + clientsPerChunk)) text += `${describe(session)}\n`;
    if (from + clientsPerChunk < shown.length) {
      call.work(() => next(from + clientsPerChunk));
      return;
    }
    call.out.verbatim(text);
    call.end();
  };
  next(0);
}

export function unknownType(type: string): string {
  return `ERR Unknown client type '${type}'`;
}

export function typeOf(session: Session): string {
  return session.subscriptions > 0 ? "pubsub" : "normal";
}

/** One line of CLIENT LIST; `fd`, `qbuf-free`, `argv-mem` and `oll` aren't measured, but clients' parsers expect them. */
function describe(session: Session): string {
  const { socket, context } = session;
  const nowMs = context.runtime.monotonicMs();
  const seconds = (sinceMs: number): number => Math.floor((nowMs - sinceMs) / 1000);
  const multi = session.transaction?.queued.length ?? -1;
  const { channels, patterns, shards } = hubOf(context).subscriptions.of(session);
  const fields = {
    id: session.id,
    addr: formatEnd(socket.remoteAddress, socket.remotePort),
    laddr: formatEnd(socket.localAddress, socket.localPort),
    fd: -1,
    name: session.name,
    age: seconds(session.connectedMs),
    idle: seconds(session.activeMs),
    flags: flagsOf(session),
    db: session.database,
    sub: channels.size,
    psub: patterns.size,
    ssub: shards.size,
    multi,
    watch: watchedBy(session),
    qbuf: session.receivedBytes,
    "qbuf-free": 0,
    "argv-mem": 0,
    "multi-mem": session.transaction?.sizeBytes ?? 0,
    obl: session.out.size,
    oll: 0,
    omem: session.unsentBytes - session.out.size,
    "tot-mem": session.receivedBytes + session.unsentBytes,
    events: socket.writableLength > 0 ? "rw" : "r",
    cmd: session.lastCommand === "" ? "NULL" : session.lastCommand,
    user: session.user?.name ?? "(superuser)",
    redir: session.tracking?.redirect ?? -1,
    resp: session.protocol,
    "lib-name": session.libraryName,
    "lib-ver": session.libraryVersion,
  };
  return Object.entries(fields)
    .map(([name, value]) => `${name}=${value}`)
    .join(" ");
}

function flagsOf({ subscriptions, transaction, tracking, noEvict, noTouch }: Session): string {
  const flags = [
    [subscriptions > 0, "P"],
    [transaction !== undefined, "x"],
    [tracking !== undefined, "t"],
    [tracking?.isBroken === true, "R"],
    [tracking?.isBroadcast === true, "B"],
    [noEvict, "e"],
    [noTouch, "T"],
  ] as const;
  return flags.map(([isSet, flag]) => (isSet ? flag : "")).join("") || "N";
}

export const clientCommands = defineCommands("connection", {
  "client|id": {
    summary: "Reports this connection's ID, which is unique on its node",
    since: "5.0.0",
    arity: 2,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle: (call) => call.integer(call.session.id),
  },
  "client|getname": {
    summary: "Reads the name set with CLIENT SETNAME",
    since: "2.6.9",
    arity: 2,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle: (call) => (call.session.name === "" ? call.null() : latin1(call, call.session.name)),
  },
  "client|setname": {
    summary: "Sets this connection's name for CLIENT LIST",
    syntax: "<name>",
    since: "2.6.9",
    arity: 3,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle(call) {
      const name = textOf(call.args[2]!);
      if (!isClientName(name)) {
        call.error(wrongName("Client names"));
        return;
      }
      call.session.name = name;
      call.ok();
    },
  },
  "client|setinfo": {
    summary: "Records the client library's name or version",
    syntax: "(LIB-NAME|LIB-VER) <value>",
    since: "7.2.0",
    arity: 4,
    flags: "noscript loading stale",
    categories: "slow connection",
    tips: "request_policy:all_nodes response_policy:all_succeeded",
    handle(call) {
      const { args, session } = call;
      const attribute = textOf(args[2]!).toLowerCase();
      const value = textOf(args[3]!);
      if (attribute !== "lib-name" && attribute !== "lib-ver") {
        call.out.errorLatin1(`ERR Unrecognized option '${textOf(args[2]!)}'`);
        call.end();
      } else if (!isClientName(value)) {
        call.error(wrongName(attribute));
      } else {
        if (attribute === "lib-name") session.libraryName = value;
        else session.libraryVersion = value;
        call.ok();
      }
    },
  },
  "client|info": {
    summary: "Describes this connection in the format of CLIENT LIST",
    since: "6.2.0",
    arity: 2,
    flags: "noscript loading stale",
    categories: "slow connection",
    tips: "nondeterministic_output",
    handle(call) {
      call.out.verbatim(`${describe(call.session)}\n`);
      call.end();
    },
  },
  "client|list": {
    summary: "Describes this node's connections, one per line",
    syntax: "[TYPE (NORMAL|MASTER|REPLICA|PUBSUB)] [ID <id> [<id> ...]]",
    since: "2.4.0",
    arity: -2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous connection",
    tips: "nondeterministic_output",
    handle: list,
  },
  "client|no-evict": {
    summary: "Sets this connection's no-evict flag, which has no effect",
    syntax: "(ON|OFF)",
    since: "7.0.0",
    arity: 3,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous connection",
    handle(call) {
      const on = switchOf(call.args[2]!);
      if (on === undefined) {
        call.error("ERR syntax error");
        return;
      }
      call.session.noEvict = on;
      call.ok();
    },
  },
  "client|no-touch": {
    summary: "Sets this connection's no-touch flag, which has no effect",
    syntax: "(ON|OFF)",
    since: "7.2.0",
    arity: 3,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle(call) {
      const on = switchOf(call.args[2]!);
      if (on === undefined) {
        call.error("ERR syntax error");
        return;
      }
      call.session.noTouch = on;
      call.ok();
    },
  },
  /** OFF and SKIP themselves have no reply. */
  "client|reply": {
    summary: "Turns replies on or off, or suppresses the next one",
    syntax: "(ON|OFF|SKIP)",
    since: "3.2.0",
    arity: 3,
    flags: "noscript loading stale",
    categories: "slow connection",
    handle(call) {
      const { session } = call;
      const mode = textOf(call.args[2]!).toLowerCase();
      if (mode === "on") {
        session.replies = "on";
        // Replies resume with this command's own reply.
        call.muted = false;
        call.ok();
      } else if (mode === "off" || mode === "skip") {
        if (mode === "off") session.replies = "off";
        // SKIP has no effect while replies are off.
        else if (session.replies !== "off") session.replies = "skip";
        call.end();
      } else call.error("ERR syntax error");
    },
  },
});
