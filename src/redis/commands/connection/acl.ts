/** The read-only ACL commands. Users come from `--users`, so no command changes them. */

import type { Role } from "../../../users/role.ts";
import { everybody, type User } from "../../../users/user.ts";
import { textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { writeEach } from "../../execution/write-each.ts";

const rules: Readonly<Record<Role, string>> = {
  read: "-@all +@read",
  write: "-@all +@read +@write",
  admin: "+@all",
};

function list(call: Call, names: readonly string[]): void {
  call.out.array(names.length);
  writeEach(call, names, (name) => call.out.text(name));
}

function describe({ name, rights: { role, keys, channels } }: User): string {
  const patterns = [...keys.map((key) => `~${key}`), ...channels.map((channel) => `&${channel}`)];
  return ["user", name, "on", ...patterns, rules[role]].join(" ");
}

export const aclCommands = defineCommands("server", {
  "acl|whoami": {
    summary: "Reports the user this connection is authenticated as",
    since: "6.0.0",
    arity: 2,
    flags: "noscript loading stale",
    categories: "slow",
    handle: (call) => call.text(call.session.user!.name),
  },
  /** Uses Redis's ACL rule syntax where it has an equivalent. Passwords are omitted. */
  "acl|list": {
    summary: "Describes each user's permissions, one per line",
    since: "6.0.0",
    arity: 2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    handle(call) {
      const users = [...(call.context.users?.all ?? [everybody])];
      call.out.array(users.length);
      writeEach(call, users, (user) => call.out.text(describe(user)));
    },
  },
  "acl|cat": {
    summary: "Lists the permission categories, or the commands of one",
    syntax: "[<category>]",
    since: "6.0.0",
    arity: -2,
    flags: "noscript loading stale",
    categories: "slow",
    handle(call) {
      const { args, context } = call;
      const specs = context.commands.commands.flatMap((spec) => [spec, ...spec.subcommands]);
      const served = specs.filter(({ isServed }) => isServed);
      if (args.length > 3) {
        call.error("ERR unknown subcommand or wrong number of arguments for 'cat'. Try ACL HELP.");
        return;
      }
      if (args.length === 2) {
        list(call, [...new Set(served.flatMap(({ categories }) => categories))]);
        return;
      }
      const category = textOf(args[2]!).toLowerCase();
      const names = served.filter(({ categories }) => categories.includes(category)).map(({ name }) => name);
      if (names.length > 0) list(call, names);
      else {
        call.out.errorLatin1(`ERR Unknown category '${textOf(args[2]!)}'`);
        call.end();
      }
    },
  },
});
