import { isUtf8 } from "node:buffer";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, exchange, parseJsonResponse } from "../client/client.ts";
import { printable } from "../terminal/printable.ts";

/** `ringcache get KEY [--raw]`. */
export async function get(context: ClientContext): Promise<number> {
  const [key = ""] = context.operands;
  const { status, headers, body } = await exchange(context, "GET", `/entries/${encodeURIComponent(key)}`);
  if (status === 200 && headers["ringcache-node"] !== undefined) {
    const { raw, json } = context.values;
    if (json) {
      if (!isUtf8(body))
        throw new CommandError("The value isn't UTF-8 text. Use --raw instead of --json.", 1);
      await context.out(`${JSON.stringify({ found: true, value: body.toString("utf8") })}\n`);
      return 0;
    }
    const isShown = !raw && context.terminal.stdout.isTTY === true;
    if (isShown) await context.out(`${printable(body.toString("utf8"), "\n\t")}\n`);
    else await context.out(raw ? body : Buffer.concat([body, Buffer.from("\n")]));
    return 0;
  }
  const { found } = parseJsonResponse(context, status, body, { accepted: [404] }).body;
  if (found !== false)
    throw new CommandError("This server has no /entries route: check that --url names a ringcache node.", 1);
  if (context.values.json) await context.out('{"found":false}\n');
  else await context.err(`Key ${JSON.stringify(key)} not found.\n`);
  return 1;
}
