import { answer, ask, type ClientContext } from "../client/client.ts";

/** `ringcache owner KEY` */
export async function owner(context: ClientContext): Promise<number> {
  const [key = ""] = context.operands;
  const { body } = await ask(context, "GET", `/owner?key=${encodeURIComponent(key)}`);
  if (body.owner === "" && !context.values.json) {
    await context.err(`Partition ${body.partition} has no owner at the moment.\n`);
    return 1;
  }
  await answer(context, body, `${body.owner}\n`);
  return body.owner === "" ? 1 : 0;
}
