import { valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, exchange, parseJsonResponse, printResult } from "../client/client.ts";

/** `ringcache set KEY VALUE [--ttl SECONDS]`; a VALUE of `-` is read from the standard input. */
export async function set(context: ClientContext): Promise<number> {
  const [key = "", text = ""] = context.operands;
  const value = text === "-" ? await readValue(context.terminal.stdin) : Buffer.from(text);
  const path = `/entries/${encodeURIComponent(key)}?ttl=${encodeURIComponent(context.values.ttl)}`;
  const reply = await exchange(context, "PUT", path, value);
  const { body } = parseJsonResponse(context, reply.status, reply.body);
  await printResult(context, body, `stored on ${body.node}\n`);
  return 0;
}

async function readValue(stdin: NodeJS.ReadStream): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  for await (const chunk of stdin as AsyncIterable<Buffer>) {
    sizeBytes += chunk.length;
    if (sizeBytes > valueSizeBytesMax) {
      throw new CommandError(`The value is larger than ${valueSizeBytesMax} bytes.`, 1);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
