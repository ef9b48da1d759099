/**
 * What the previous release wants to see in a handshake before it uses a node. This release only
 * sends these fields, so the next one can delete the file. A new ability gets a feature level.
 */

/** Without this in HELLO, WELCOME and the call 'join', a node gets no Raft messages and no users. */
export const MAP_FORMAT = 3

/** Further fields of WELCOME. */
export const ABILITIES = Object.freeze({
  mapFormat: MAP_FORMAT,
  isSerial: true,
  movesPromises: true,
  readsShortPlaces: true,
  knowsCount: true,
  knowsGroups: true,
  knowsLeases: true,
  takesDifferences: true,
})
