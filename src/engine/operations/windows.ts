/** The operations that open and close a node's removal windows: see `engine/keyspace/removal-windows.ts`. */
import { atomicBatchCode, Code, type Request } from "../keyspace/operation.ts";
import { type RemovalWindows, windowGraceMs } from "../keyspace/removal-windows.ts";
import type { Execute } from "./types/strings.ts";

/** Numbers: the window's ID, the removal's deadline in milliseconds, and its selectors. */
export const openWindow: Execute = ({ host }, request) => {
  openWindowOf(request, host?.windows);
  return 1;
};

/** Opens the window with which the request begins, if any. */
export function openWindowOf(request: Request, windows: RemovalWindows | undefined): void {
  const { code, numbers } = request.code === atomicBatchCode ? request.parts[0]! : request;
  if (code === Code.openWindow) windows?.open(numbers[0]!, numbers[1]! + windowGraceMs, numbers.slice(2));
}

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

/** The removal's own part of a request that also opens its window. Any other request is returned as it is. */
export function withoutWindow(request: Request): Request {
  if (request.code !== atomicBatchCode || request.parts[0]?.code !== Code.openWindow) return request;
  return { ...request, parts: request.parts.slice(1) };
}
