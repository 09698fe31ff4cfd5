/**
 * `POST /export` and `POST /import`, used by `ringcache backup` and `restore`. A partition is exported one
 * chunk per request. Entries are imported as store images, and go through the normal write path.
 */
import type { IncomingMessage } from "node:http";
import { isRangeError, RingcacheError } from "../../base/errors.ts";
import { keySizeBytesMax, valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import { type Imported, importBatch, importImage } from "../../node/backup/import.ts";
import { mergeImage } from "../../node/backup/merge.ts";
import { decodeMerge, type MergeReply } from "../../node/backup/merge-wire.ts";
import { Flag } from "../../storage/extension.ts";
import type { HttpResponse } from "../connection/http-connection.ts";
import { sendError, sendJson } from "../connection/reply.ts";
import { sendValue } from "../connection/value-reply.ts";
import { BoundedBytes } from "../json/bounded-bytes.ts";
import type { EntryContext } from "./entries.ts";

/** A maximum-size entry is sent in an image of its own, with a few bytes of overhead. */
const imageSizeBytesMax = valueSizeBytesMax + Flag.length + keySizeBytesMax + 64;
/** The heading of a merge request consists mostly of the restore log. */
const mergeHeadingBytesMax = 4 * 1024 * 1024;

/** The query has `partition` and, to continue an export, the `id` from the previous chunk. Throws FIELD_INVALID. */
export function sendChunk(context: EntryContext, res: HttpResponse, query: string): void {
  res.caller.requireKeyAccess(undefined);
  const parameters = new URLSearchParams(query);
  const partition = integerOf(parameters, "partition");
  const { service } = context;
  if (partition >= service.partitionCount)
    throw new RingcacheError("FIELD_INVALID", `"partition" must be less than ${service.partitionCount}.`);
  service.exportPartition(partition, parameters.get("id") ?? undefined).then(
    (chunk) => sendValue(context, res, chunk, { etag: undefined, ttlMs: 0, node: service.nodeId }),
    (thrown: unknown) => context.fail(res, thrown),
  );
}

/** Responds with {@link Imported} or {@link MergeReply}. Throws FIELD_INVALID. */
export function importEntries(
  context: EntryContext,
  req: IncomingMessage,
  res: HttpResponse,
  query: string,
): void {
  res.caller.requireKeyAccess(undefined);
  const parameters = new URLSearchParams(query);
  const write = importerOf(context, parameters);
  const image = new BoundedBytes(imageSizeBytesMax + (parameters.has("merge") ? mergeHeadingBytesMax : 0));
  context.bodies.read(req, image, (refused) => {
    if (refused !== undefined || image.isTruncated) {
      context.refuse(req, res, refused ?? new RingcacheError("BODY_TOO_LARGE", "The image is too large."));
      return;
    }
    write(image.bytes()).then(
      (imported) => sendJson(res, 200, JSON.stringify(imported)),
      (thrown: unknown) => {
        if (thrown instanceof RingcacheError) sendError(res, thrown, true);
        else if (!isRangeError(thrown)) context.fail(res, thrown);
        else
          context.fail(res, new RingcacheError("FIELD_INVALID", "The body is not a valid image of entries."));
      },
    );
  });
}

/**
 * Chooses the kind of import from the query. An image has `now` and `replace`. A batch has `staging`, `at`,
 * `replace` and, if it is the last, `count`. With `merge`, all parameters are in the body.
 */
function importerOf(
  { service }: EntryContext,
  parameters: URLSearchParams,
): (image: Buffer) => Promise<Imported | MergeReply> {
  if (parameters.has("merge")) return async (body) => mergeImage(service, decodeMerge(body));
  const replace = parameters.get("replace") === "true";
  const id = parameters.get("staging");
  const nowMs = integerOf(parameters, id === null ? "now" : "at");
  if (id === null) return (image) => importImage(service, image, { nowMs, replace });
  if (!/^[0-9a-f]{16}$/.test(id))
    throw new RingcacheError("FIELD_INVALID", '"staging" must be 16 hexadecimal digits.');
  const count = parameters.has("count") ? integerOf(parameters, "count") : undefined;
  return (image) => importBatch(service, image, { nowMs, replace, id, count });
}

function integerOf(parameters: URLSearchParams, name: string): number {
  const value = Number(parameters.get(name) ?? Number.NaN);
  if (Number.isSafeInteger(value) && value >= 0) return value;
  throw new RingcacheError("FIELD_INVALID", `The query parameter "${name}" must be a whole number.`);
}
