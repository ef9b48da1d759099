/**
 * Some features have no flag of their own in the handshake (HELLO and WELCOME). Each function here
 * detects such a feature by an unrelated flag that came with the same release.
 */

/** Whether a client's SDK is new enough (0.2.0) to have mirrors: local copies of some keys. */
export function mayHaveMirrors(client: { readonly knowsLeaving: boolean }): boolean {
  return client.knowsLeaving
}
