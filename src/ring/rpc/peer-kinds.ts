/** The kinds of peer requests; each belongs to one layer. Don't reuse a number that is missing here. */
export const PeerKind = {
  rpc: 1,
  command: 2,
  handoff: 3,
  peerLease: 4,
  replica: 5,
  lastMap: 6,
  pressure: 7,
  newerMap: 8,
  presence: 10,
  dialBack: 11,
  meet: 12,
  /** A request to a relay, and the request that the relay forwards. */
  relay: 13,
  relayed: 14,
  watch: 16,
  records: 17,
  operations: 21,
  /** The next two kinds are notices, which get no reply. */
  watermarks: 23,
  readHints: 24,
  meshGreeting: 25,
  meshRequest: 26,
  /** An empty request. Its reply shows that the receiver knows the sender from its own store. */
  recognize: 27,
  removalWindows: 28,
  /** An empty request, by which a member without the store says that it is leaving. */
  leaving: 29,
  /** A call to a key's owner. */
  keyedCall: 30,
  reservation: 31,
  /** The next two kinds go to a reader's sponsor. */
  renewal: 32,
  note: 33,
  near: 34,
  readRights: 35,
} as const;

/** Replica syncs, replicated writes and the calls on a key must arrive in the order in which they were sent. */
export const orderedKinds: readonly number[] = [PeerKind.handoff, PeerKind.replica, PeerKind.keyedCall];
/** These payloads are copied into storage immediately, so their receive buffer can be reused. */
export const transientKinds: readonly number[] = [PeerKind.handoff, PeerKind.replica];
