/** 200 entries whose values show in which round they were written. */
import { expect } from "vitest";
import type { NodeProcess } from "../processes/node-process.ts";

const keys = Array.from({ length: 200 }, (_, i) => `key-${i}`);

export async function writeEntries(node: Pick<NodeProcess, "http">, round: number): Promise<void> {
  for (const key of keys) expect((await node.http.set(key, `${key}/${round}`)).status).toBe(200);
}

export async function expectEntries(node: Pick<NodeProcess, "http">, round: number): Promise<void> {
  const values: unknown[] = [];
  for (const key of keys) values.push(((await node.http.get(key)).body as { value?: string }).value);
  expect(values).toEqual(keys.map((key) => `${key}/${round}`));
}
