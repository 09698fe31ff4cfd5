import { answer, ask, type ClientContext } from "../client/client.ts";

/** `ringcache del KEY` */
export async function del(context: ClientContext): Promise<number> {
  const [key = ""] = context.operands;
  const { body } = await ask(context, "DELETE", `/delete?key=${encodeURIComponent(key)}`);
  await answer(context, body, body.deleted === true ? `deleted on ${body.node}\n` : "not found\n");
  return 0;
}
