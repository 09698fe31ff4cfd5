/** Polls node status. */

export async function getJson(port, path) {
  const response = await fetch(`http://127.0.0.1:${port}${path}`);
  if (!response.ok) throw new Error(`GET ${path}: ${await response.text()}`);
  return response.json();
}

/**
 * Resolves when the node on this port sees `nodes` members, and every partition is owned, in place and fully
 * replicated.
 */
export function settled(port, nodes, polling) {
  return statusSettled(() => getJson(port, "/status"), nodes, polling);
}

/** Like {@link settled}, for a node whose status report comes from `getStatus()`. */
export async function statusSettled(getStatus, nodes, { everyMs = 10, waitMsMax = 60_000 } = {}) {
  const giveUpAt = performance.now() + waitMsMax;
  for (;;) {
    const status = await getStatus();
    const { unowned_partitions, moving_partitions, copying_partitions, under_replicated_partitions } = status;
    const open = unowned_partitions + moving_partitions + copying_partitions + under_replicated_partitions;
    if (open === 0 && status.members.length === nodes) return;
    if (performance.now() > giveUpAt) {
      throw new Error(`${nodes} nodes didn't settle within ${waitMsMax / 1000} s: ${JSON.stringify(status)}`);
    }
    await new Promise((resolve) => setTimeout(resolve, everyMs));
  }
}
