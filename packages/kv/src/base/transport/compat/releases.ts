/**
 * Some features have no flag of their own in the handshake (HELLO and WELCOME). Each function here
 * detects such a feature by an unrelated flag that came with the same release.
 */

/** Whether a replica, after a restart, still knows the Paxos promise made with a key's lock. */
export function keepsPromiseOfLock(peer: { readonly takesDifferences: boolean }): boolean {
  return peer.takesDifferences
}

/** Whether a node can run all forwarded commands, scripts and transactions. Older ones cannot. */
export function runsForwardedCommands(peer: {
  readonly knowsGroups: boolean | undefined
}): boolean {
  return peer.knowsGroups === true
}

/** Whether a client's SDK is new enough (0.2.0) to have mirrors: local copies of some keys. */
export function mayHaveMirrors(client: { readonly knowsLeaving: boolean }): boolean {
  return client.knowsLeaving
}
