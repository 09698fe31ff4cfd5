/** SLOWLOG and LATENCY, from the node's slow log. */
import { integerOf } from "../../../storage/integer.ts";
import type { LatencyHistory, SlowEntry } from "../../../telemetry/slow-log.ts";
import { textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";

const barCharsMax = 40;

interface LatencyEvent extends LatencyHistory {
  readonly name: string;
  readonly source: SlowEntry["interface"];
}

function getEntries(call: Call): void {
  const { args, context, session, out } = call;
  const count = args.length > 2 ? integerOf(args[2]!) : 10n;
  if (count === undefined || count < -1n) {
    call.error("ERR count should be greater than or equal to -1");
    return;
  }
  const entries = context.service.slowLog?.entries().slice(0, count < 0n ? undefined : Number(count)) ?? [];
  out.array(entries.length);
  for (const entry of entries) {
    const words = wordsOf(entry, session.user?.hasAllEntries === true);
    out.array(6);
    out.integer(entry.id);
    out.integer(Math.floor(entry.atMs / 1_000));
    out.integer(Math.round(entry.durationMs * 1_000));
    out.array(words.length);
    for (const word of words) out.bulk(word);
    out.text(entry.client ?? `${entry.interface}:0`);
    out.text(entry.clientName ?? "");
  }
  call.end();
}

function wordsOf(entry: SlowEntry, withKey: boolean): Buffer[] {
  const { command, key, keyBytes } = entry;
  const names = entry.interface === "redis" ? command.toUpperCase().split("|") : [command];
  const words = names.map((name) => Buffer.from(name));
  if (key === undefined || !withKey) return words;
  const rest = keyBytes > key.length ? `... (${keyBytes - key.length} more bytes)` : "";
  return [...words, Buffer.concat([key, Buffer.from(rest)])];
}

/** The events that the call's arguments name; all if it has none. */
function eventsOf({ args, context }: Call): LatencyEvent[] {
  const names = args.slice(2).map((name) => textOf(name).toLowerCase());
  return [...(context.service.slowLog?.latency ?? [])]
    .map(([source, history]) => ({ ...history, source, name: source === "redis" ? "command" : source }))
    .filter(({ name }) => names.length === 0 || names.includes(name));
}

function summaryOf({ name, spikes, longestMs }: LatencyEvent): string {
  return `${name}: latency spikes: ${spikes.length}, longest: ${Math.round(longestMs)} ms\n`;
}

function graphOf({ spikes, longestMs }: LatencyEvent): string {
  const lines = spikes.map(({ atSeconds, durationMs }) => {
    const bar = "#".repeat(Math.ceil((barCharsMax * durationMs) / Math.max(longestMs, 1)));
    return `${atSeconds} ${bar} ${Math.round(durationMs)} ms\n`;
  });
  return lines.join("");
}

export const slowLogCommands = defineCommands("server", {
  "slowlog|get": {
    summary: "Lists this node's latest slow operations, without values",
    syntax: "[<count>]",
    since: "2.2.12",
    arity: -2,
    flags: "admin loading stale",
    categories: "admin slow dangerous",
    tips: "request_policy:all_nodes nondeterministic_output",
    handle: getEntries,
  },
  "slowlog|len": {
    summary: "Counts the entries of this node's slow log",
    since: "2.2.12",
    arity: 2,
    flags: "admin loading stale",
    categories: "admin slow dangerous",
    tips: "request_policy:all_nodes response_policy:agg_sum nondeterministic_output",
    handle: (call) => call.integer(call.context.service.slowLog?.entries().length ?? 0),
  },
  "slowlog|reset": {
    summary: "Empties this node's slow log",
    since: "2.2.12",
    arity: 2,
    flags: "admin loading stale",
    categories: "admin slow dangerous",
    tips: "request_policy:all_nodes response_policy:all_succeeded",
    handle(call) {
      call.context.service.slowLog?.reset();
      call.ok();
    },
  },
  "latency|latest": {
    summary: "Reports the latest and the longest latency spike of each interface",
    since: "2.8.13",
    arity: 2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output request_policy:all_nodes response_policy:special",
    handle(call) {
      const { out } = call;
      const events = eventsOf(call);
      out.array(events.length);
      for (const { name, spikes, longestMs } of events) {
        const { atSeconds, durationMs } = spikes.at(-1)!;
        out.array(4);
        out.text(name);
        for (const number of [atSeconds, durationMs, longestMs]) out.integer(Math.round(number));
      }
      call.end();
    },
  },
  "latency|history": {
    summary: "Lists an event's latency spikes",
    syntax: "<event>",
    since: "2.8.13",
    arity: 3,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output request_policy:all_nodes response_policy:special",
    handle(call) {
      const { out } = call;
      const spikes = eventsOf(call)[0]?.spikes ?? [];
      out.array(spikes.length);
      for (const { atSeconds, durationMs } of spikes) {
        out.array(2);
        out.integer(atSeconds);
        out.integer(Math.round(durationMs));
      }
      call.end();
    },
  },
  "latency|reset": {
    summary: "Discards the latency spikes of some or all events",
    syntax: "[<event> ...]",
    since: "2.8.13",
    arity: -2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    tips: "request_policy:all_nodes response_policy:all_succeeded",
    handle(call) {
      const events = eventsOf(call);
      for (const { source } of events) call.context.service.slowLog?.latency.delete(source);
      call.integer(events.length);
    },
  },
  "latency|graph": {
    summary: "Plots an event's latency spikes as text",
    syntax: "<event>",
    since: "2.8.13",
    arity: 3,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output request_policy:all_nodes response_policy:special",
    handle(call) {
      const [event] = eventsOf(call);
      if (event === undefined)
        call.out.errorLatin1(`ERR No samples available for event '${textOf(call.args[2]!)}'`);
      else call.out.verbatim(summaryOf(event) + graphOf(event));
      call.end();
    },
  },
  "latency|doctor": {
    summary: "Summarizes the latency spikes",
    since: "2.8.13",
    arity: 2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output request_policy:all_nodes response_policy:special",
    handle(call) {
      const summary = eventsOf(call).map(summaryOf).join("");
      call.out.verbatim(
        summary === ""
          ? "No latency spikes were recorded.\n"
          : `${summary}See SLOWLOG GET for the operations.\n`,
      );
      call.end();
    },
  },
  "latency|histogram": {
    summary: "Always empty: histograms are in /metrics",
    syntax: "[<command-name> ...]",
    since: "7.0.0",
    arity: -2,
    flags: "admin noscript loading stale",
    categories: "admin slow dangerous",
    tips: "nondeterministic_output request_policy:all_nodes response_policy:special",
    handle: (call) => {
      call.out.map(0);
      call.end();
    },
  },
});
