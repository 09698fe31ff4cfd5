/** The operations that open and close a node's removal windows: see `engine/keyspace/removal-windows.ts`. */
import { At } from "../arguments/fields.ts";
import { atomicBatchCode, Code, type Request } from "../keyspace/operation.ts";
import { type RemovalWindows, windowGraceMs } from "../keyspace/removal-windows.ts";
import type { Execute } from "./types/strings.ts";

export const openWindow: Execute<"openWindow"> = ({ host }, request) => {
  openWindowOf(request, host?.windows);
  return 1;
};

/** Opens the window with which the request begins, if any. */
export function openWindowOf(request: Request, windows: RemovalWindows | undefined): void {
  const { code, numbers } = request.code === atomicBatchCode ? request.parts[0]! : request;
  if (code !== Code.openWindow) return;
  const { id, deadlineMs, selectors } = At.openWindow;
  windows?.open(numbers[id]!, numbers[deadlineMs]! + windowGraceMs, numbers.slice(selectors));
}

export const closeWindow: Execute<"closeWindow"> = ({ host }, { numbers }) => {
  host?.windows?.close(numbers[At.closeWindow.id]!);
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
