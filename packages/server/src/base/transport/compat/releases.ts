/**
 * Some features have no flag of their own in the handshake (HELLO and WELCOME). Each function here
 * detects such a feature by an unrelated flag that came with the same release.
 */

/** Older replicas may forget, at a restart, the Paxos promise that came with a key's lock. */
export function keepsPromiseOfLock(peer: { readonly takesDifferences: boolean }): boolean {
  return peer.takesDifferences
}

/** Earlier nodes lack some commands, functions for scripts, and the transactions of clients. */
export function runsForwardedCommands(peer: {
  readonly knowsGroups: boolean | undefined
}): boolean {
  return peer.knowsGroups === true
}

/** Whether a client's SDK is new enough to have mirrors, which came with 0.2.0. */
export function mayHaveMirrors(client: { readonly knowsLeaving: boolean }): boolean {
  return client.knowsLeaving
}
