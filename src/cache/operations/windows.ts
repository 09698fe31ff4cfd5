/** The operations that open and close a node's removal windows: see `cache/keyspace/removal-windows.ts`. */
import { atomicBatchCode, Code, type Request } from "../keyspace/operation.ts";
import type { Execute } from "./types/strings.ts";

/** A window outlasts the deadline of its removal by this much, which allows for late replies and clock drift. */
export const windowGraceMs = 1_000;

/** Numbers: the window's ID, the removal's deadline in milliseconds, and its selectors. */
export const openWindow: Execute = ({ host }, { numbers }) => {
  host?.windows?.open(numbers[0]!, numbers[1]! + windowGraceMs, numbers.slice(2));
  return 1;
};

/** Numbers: the window's ID, and for routing the slots that the removal has reached, unless it has reached all. */
export const closeWindow: Execute = ({ host }, { numbers }) => {
  host?.windows?.close(numbers[0]!);
  return 1;
};

/** Whether the request only renews or closes a window. No caller waits for it, and it is neither counted nor traced. */
export function isWindowUpdate(request: Request): boolean {
  const code = request.code === atomicBatchCode ? request.parts.at(-1)?.code : undefined;
  return code === Code.openWindow || code === Code.closeWindow;
}

/** A flag of `closeWindow`: it may wait briefly for another request to its owner, which saves a message. */
export const deferrableFlag = 1;

export function isDeferrable(request: Request): boolean {
  const part = request.code === atomicBatchCode ? request.parts[0] : undefined;
  return part?.code === Code.closeWindow && part.flags === deferrableFlag;
}

/** The removal's own part of a request that also opens its window. Any other request is returned as it is. */
export function withoutWindow(request: Request): Request {
  if (request.code !== atomicBatchCode || request.parts[0]?.code !== Code.openWindow) return request;
  return { ...request, parts: request.parts.slice(1) };
}
