/**
 * Recognizes BullMQ, which needs streams and blocking commands. Its scripts are refused whole, because they would store
 * half a job before they reach their first stream command.
 */

export const bullMqAdvice =
  'BullMQ needs streams and blocking commands, which ringcache lacks: use its PostgreSQL backend, see "Queues" in docs/guides/redis-clients.md';

/** Workers wait on a queue's marker key, and listeners on its events. */
const waitingCommand = /^(bzpopmin .*:marker|xread .*:events) /i;
const argumentsMax = 8;
const wordBytesMax = 16;

export function isBullMqScript(text: Buffer): boolean {
  return text.includes("local rcall = redis.call") && text.includes('rcall("XADD"');
}

export function isBullMqCommand(args: readonly Buffer[]): boolean {
  const words = args.slice(0, argumentsMax).map((arg) => arg.subarray(-wordBytesMax).toString("latin1"));
  return waitingCommand.test(words.join(" "));
}
