import { type ClientContext, printResult, requestJson } from "../client/client.ts";

/** `ringcache del KEY` */
export async function del(context: ClientContext): Promise<number> {
  const [key = ""] = context.operands;
  const { body } = await requestJson(context, "DELETE", `/delete?key=${encodeURIComponent(key)}`);
  await printResult(context, body, body.deleted === true ? `deleted on ${body.node}\n` : "not found\n");
  return 0;
}
