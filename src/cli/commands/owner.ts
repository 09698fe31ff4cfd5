import { type ClientContext, printResult, requestJson } from "../client/client.ts";

/** `ringcache owner KEY` */
export async function owner(context: ClientContext): Promise<number> {
  const [key = ""] = context.operands;
  const { body } = await requestJson(context, "GET", `/owner?key=${encodeURIComponent(key)}`);
  if (body.owner === "" && !context.values.json) {
    await context.err(`Partition ${body.partition} has no owner at the moment.\n`);
    return 1;
  }
  await printResult(context, body, `${body.owner}\n`);
  return body.owner === "" ? 1 : 0;
}
