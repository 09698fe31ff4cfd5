/** The containers of subcommands, and the HELP of each, which lists them from the command table. */

import type { Handler } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";

const help: Handler = (call) => {
  const name = call.spec!.name.split("|")[0]!;
  const { subcommands } = call.context.commands.named(name)!;
  const lines = subcommands.flatMap((spec) => {
    const word = spec.name.slice(name.length + 1).toUpperCase();
    return [`${word} ${spec.syntax}`.trimEnd(), `    ${spec.summary}`];
  });
  const all = [`${name.toUpperCase()} <subcommand> [<argument> ...], with one of:`, ...lines];
  call.out.array(all.length);
  for (const line of all) call.out.simple(line);
  call.end();
};

export const helpCommands = defineCommands("server", {
  acl: {
    summary: "Subcommands that inspect users and permissions",
    since: "6.0.0",
    arity: -2,
    categories: "slow",
  },
  "acl|help": {
    summary: "Explains how to use ACL",
    since: "6.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
  client: {
    summary: "Subcommands that inspect and configure connections",
    group: "connection",
    since: "2.4.0",
    arity: -2,
    categories: "slow",
  },
  "client|help": {
    summary: "Explains how to use CLIENT",
    group: "connection",
    since: "5.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow connection",
    handle: help,
  },
  cluster: {
    summary: "Subcommands that describe nodes and slots",
    group: "cluster",
    since: "3.0.0",
    arity: -2,
    categories: "slow",
  },
  "cluster|help": {
    summary: "Explains how to use CLUSTER",
    group: "cluster",
    since: "5.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
  "command|help": {
    summary: "Explains how to use COMMAND",
    since: "5.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow connection",
    handle: help,
  },
  config: {
    summary: "Subcommands for this node's settings and counters",
    since: "2.0.0",
    arity: -2,
    categories: "slow",
  },
  "config|help": {
    summary: "Explains how to use CONFIG",
    since: "5.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
  latency: {
    summary: "Subcommands that report latency spikes",
    since: "2.8.13",
    arity: -2,
    categories: "slow",
  },
  "latency|help": {
    summary: "Explains how to use LATENCY",
    since: "2.8.13",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
  memory: {
    summary: "Subcommands that report memory use",
    since: "4.0.0",
    arity: -2,
    categories: "slow",
  },
  "memory|help": {
    summary: "Explains how to use MEMORY",
    since: "4.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
  module: {
    summary: "Subcommands for tools that look for modules",
    since: "4.0.0",
    arity: -2,
    categories: "slow",
  },
  "module|help": {
    summary: "Explains how to use MODULE",
    since: "5.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
  object: {
    summary: "Subcommands that report an entry's metadata",
    group: "generic",
    since: "2.2.3",
    arity: -2,
    categories: "slow",
  },
  "object|help": {
    summary: "Explains how to use OBJECT",
    group: "generic",
    since: "6.2.0",
    arity: 2,
    flags: "loading stale",
    categories: "keyspace slow",
    handle: help,
  },
  pubsub: {
    summary: "Subcommands that report subscriptions",
    group: "pubsub",
    since: "2.8.0",
    arity: -2,
    categories: "slow",
  },
  "pubsub|help": {
    summary: "Explains how to use PUBSUB",
    group: "pubsub",
    since: "6.2.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
  script: {
    summary: "Subcommands for the script cache",
    group: "scripting",
    since: "2.6.0",
    arity: -2,
    categories: "slow",
  },
  "script|help": {
    summary: "Explains how to use SCRIPT",
    group: "scripting",
    since: "5.0.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow scripting",
    handle: help,
  },
  slowlog: {
    summary: "Subcommands for this node's slow log",
    since: "2.2.12",
    arity: -2,
    categories: "slow",
  },
  "slowlog|help": {
    summary: "Explains how to use SLOWLOG",
    since: "6.2.0",
    arity: 2,
    flags: "loading stale",
    categories: "slow",
    handle: help,
  },
});
