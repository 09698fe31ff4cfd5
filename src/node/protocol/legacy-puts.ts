/** For releases before 0.5.0: removes the counter option from a `put`, and before 0.4.0 also the exemption. */

import { Feature, supports } from "../../config/features.ts";
import { At } from "../../engine/arguments/fields.ts";
import { atomicBatchCode, Code, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { givenCounter, PutFlag } from "../../engine/operations/types/entries.ts";

export function withPutsOfLevel(request: Request, level: number): Request {
  const lower = (one: Operation): Operation => {
    if (one.code !== Code.put) return one;
    const flags = supports(level, Feature.exemptEntries) ? one.flags : one.flags & ~PutFlag.exempt;
    const at = At.put.entryFlags;
    return { ...one, flags, numbers: one.numbers.with(at, one.numbers[at]! & ~givenCounter) };
  };
  if (request.code !== atomicBatchCode) return lower(request);
  const hasPut = request.parts.some(({ code }) => code === Code.put);
  return hasPut ? { ...request, parts: request.parts.map(lower) } : request;
}
