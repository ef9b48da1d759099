/**
 * Some changes between releases have no field of their own in HELLO or WELCOME. Each function here
 * asks for such a change, by a field that came with the same release.
 */

/** Earlier replicas may forget at a restart the ballot that they promised with a lock. */
export function keepsPromiseOfLock(peer: { readonly takesDifferences: boolean }): boolean {
  return peer.takesDifferences
}

/** Earlier nodes lack some commands, functions for scripts, and the transactions of clients. */
export function runsForwardedCommands(peer: {
  readonly knowsGroups: boolean | undefined
}): boolean {
  return peer.knowsGroups === true
}

/** Mirrors came with the SDK of 0.2.0. */
export function mayHaveMirrors(client: { readonly knowsLeaving: boolean }): boolean {
  return client.knowsLeaving
}
