/** `POST /invalidate`: deletes or expires all entries with a tag, in every partition. */
import type { IncomingMessage } from "node:http";
import { RingcacheError } from "../../base/errors.ts";
import { Code, operation } from "../../engine/keyspace/operation.ts";
import { parseChoice } from "../../input/choice.ts";
import { Removal } from "../../node/routing/removal.ts";
import { tagBytesMax } from "../../storage/extension.ts";
import { Invalidation } from "../../storage/invalidations.ts";
import type { HttpResponse } from "../connection/http-connection.ts";
import { sendJson } from "../connection/reply.ts";
import { endBody } from "../connection/request.ts";
import { isNull, JsonFields } from "../json/json-fields.ts";
import type { EntryContext } from "./entries.ts";

const fields: ReadonlyMap<string, number> = new Map([
  ["tag", tagBytesMax],
  ["mode", "delete".length],
]);

const modes: ReadonlyMap<string, Invalidation> = new Map([
  ["delete", Invalidation.deleteTag],
  ["expire", Invalidation.expireTag],
]);

export function invalidate(context: EntryContext, req: IncomingMessage, res: HttpResponse): void {
  res.caller.requireKeyAccess(undefined);
  const body = new JsonFields(fields);
  context.bodies.read(req, body, (refused) => {
    if (refused !== undefined) context.refuse(req, res, refused);
    else {
      invalidateBy(context, body).then(
        () => sendJson(res, 200, JSON.stringify({ success: true, node: context.service.nodeId })),
        (thrown: unknown) => context.fail(res, thrown),
      );
    }
  });
}

/** Throws BODY_NOT_JSON, FIELD_INVALID, and the errors of `CacheService.execute`. */
async function invalidateBy({ service, runtime }: EntryContext, body: JsonFields): Promise<void> {
  endBody(body, fields);
  const tag = body.get("tag");
  if (tag?.type !== "string" || tag.hasLoneSurrogate || tag.bytes.isTruncated || tag.bytes.sizeBytes === 0) {
    throw new RingcacheError("FIELD_INVALID", `"tag" must be a string of 1 to ${tagBytesMax} bytes.`);
  }
  const flags = modes.get(parseChoice(modeOf(body), [...modes.keys()]) ?? "");
  if (flags === undefined) throw new RingcacheError("FIELD_INVALID", '"mode" must be "delete" or "expire".');
  const part = operation(Code.invalidate, [], { flags, name: tag.bytes.bytes() });
  const removal = new Removal(service, runtime, service.sharesWindow);
  await new Promise<void>((resolve, reject) => {
    service.execute(removal.requestOf(part), (error) => (error === undefined ? resolve() : reject(error)));
  }).finally(() => removal.end());
}

function modeOf(body: JsonFields): string {
  const mode = body.get("mode");
  if (mode === undefined || isNull(mode)) return "delete";
  return mode.type === "string" && !mode.bytes.isTruncated ? mode.bytes.bytes().toString() : "";
}
