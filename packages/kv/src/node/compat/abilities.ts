import { DATA_TYPE_BYTES_MAX, type Welcome } from '@cassiopeia/protocol'
import { MAP_FORMAT } from '../../cluster/topology/map-format'

/**
 * The abilities that this release has, and earlier ones lack. Nodes announce them in the handshake
 * (WELCOME), so that no node gets a request that it does not know. Feature level 1 implies all of
 * these. Newer abilities are not listed here: each is tied to a feature level instead.
 */
export const ABILITIES = Object.freeze({
  mapFormat: MAP_FORMAT,
  isSerial: true,
  movesPromises: true,
  sumsUp: true,
  readsShortPlaces: true,
  knowsCount: true,
  knowsGroups: true,
  knowsLeases: true,
  takesDifferences: true,
  dataTypeBytesMax: DATA_TYPE_BYTES_MAX,
} satisfies Partial<Welcome>)
