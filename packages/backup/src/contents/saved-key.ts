import { type StoredKind, StoredValue } from '@cassiopeia/client'
import {
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellRecordBytes,
  cellSize,
  cellValue,
  formatStamp,
  isSerial,
  KEYSPACE_PREFIX_BYTES,
  keyspaceIdOfKey,
  NEVER,
  serialStateOf,
  ValueKind,
} from '@cassiopeia/protocol'
import type { Scratch } from '../cells/scratch'
import type { CollectionPart, KeyFacts, SavedKey } from './contents'
import type { GenerationCursor } from './generations'
import { SavedCollection } from './saved-collection'
import type { Sessions } from './sessions'

const KINDS = Object.keys(ValueKind) as StoredKind[]

/**
 * A value may have inherited a session's fence. Written with that fence, it would belong to the
 * session, and end with it. The odd number below it is no session's, and refuses all earlier ones.
 */
function fenceToWrite(fence: string, sessions: Sessions | undefined): bigint {
  return BigInt(`0x${fence}`) - (sessions?.has(fence) ? 1n : 0n)
}

/** A cell that is not locked, and has a value. */
class CellFacts implements KeyFacts {
  readonly key: Buffer
  readonly keyspaceId: number
  readonly expiresAtMs: number | undefined
  readonly fence: bigint | undefined
  readonly #cells: Buffer
  readonly #at: number

  constructor(cells: Buffer, at: number, sessions?: Sessions) {
    const key = cellKey(cells, at)
    this.keyspaceId = keyspaceIdOfKey(key)
    this.key = this.keyspaceId === 0 ? key : key.subarray(KEYSPACE_PREFIX_BYTES)
    this.expiresAtMs = cellExpiryMs(cells, at) || undefined
    const fence = isSerial(cells, at) ? serialStateOf(cells, at).fence : NEVER
    this.fence = fence === NEVER ? undefined : fenceToWrite(fence, sessions)
    this.#cells = cells
    this.#at = at
  }

  get stamp(): string {
    const [cells, at] = [this.#cells, this.#at]
    // A SERIAL record begins with the stamp of the last change.
    const recordAt = at + cellSize(cells, at) - cellRecordBytes(cells, at)
    return formatStamp(cells, isSerial(cells, at) ? recordAt : at + CELL_STAMP_AT)
  }
}

/** The key of a cell whose value is no header. */
export class CellKey extends CellFacts implements SavedKey {
  readonly value: StoredValue

  constructor(cells: Buffer, at: number, sessions?: Sessions) {
    super(cells, at, sessions)
    this.value = new StoredValue(KINDS[cellKind(cells, at)]!, cellValue(cells, at))
  }
}

/** Returns the part of a cell with a header, and frees its scratch file afterwards. */
export async function* collectionPart(
  cell: Buffer,
  place: Pick<CollectionPart, 'position' | 'share'>,
  generations: GenerationCursor,
  scratch: Scratch,
  sessions?: Sessions,
): AsyncGenerator<CollectionPart, void> {
  const { key, keyspaceId, expiresAtMs, fence, stamp } = new CellFacts(cell, 0, sessions)
  const collection = new SavedCollection(cellKey(cell, 0), cellValue(cell, 0), generations, scratch)
  const { count, bytes } = collection
  try {
    yield {
      type: 'collection',
      ...{ ...place, key, keyspaceId, expiresAtMs, fence, stamp, count, bytes },
      whole: () => collection.whole(),
      pages: () => collection.pages(),
    }
  } finally {
    await collection.close()
  }
}
