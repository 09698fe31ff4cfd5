import type { PeerIdentity } from "../../peers/messages.ts";
import type { MembershipView } from "./membership-view.ts";

/** Returns a function that tells whether this node has seen one of `nodes` renew its record since this call. */
export function watchRenewals(view: MembershipView, nodes: readonly PeerIdentity[]): () => boolean {
  const revisions = nodes.map(({ id }) => view.get(id)?.revision);
  return () =>
    nodes.some(({ id, incarnation }, i) => {
      const { record, revision = 0 } = view.get(id) ?? {};
      const isLive = record?.incarnation === incarnation && record.dead !== true;
      // Revisions restart when the store loses its data, and are 0 until the record is rewritten.
      return isLive && revision > 0 && revision !== revisions[i];
    });
}
