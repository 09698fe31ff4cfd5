/** For releases before 0.5.0: removes the counter option from a `put`, and before 0.4.0 also the exemption. */

import { Feature, supports } from "../../config/features.ts";
import { atomicBatchCode, Code, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { givenAt, givenCounter, PutFlag } from "../../engine/operations/types/entries.ts";

export function withPutsOfLevel(request: Request, level: number): Request {
  const lower = (one: Operation): Operation => {
    if (one.code !== Code.put) return one;
    const flags = supports(level, Feature.exemptEntries) ? one.flags : one.flags & ~PutFlag.exempt;
    return { ...one, flags, numbers: one.numbers.with(givenAt, one.numbers[givenAt]! & ~givenCounter) };
  };
  if (request.code !== atomicBatchCode) return lower(request);
  const hasPut = request.parts.some(({ code }) => code === Code.put);
  return hasPut ? { ...request, parts: request.parts.map(lower) } : request;
}
