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
 * A key may still carry the fence (fencing token) of a lease that wrote an earlier value. If it
 * were restored with that fence, the key would end with the lease. So the fence is lowered by one.
 * Leases have even fences, so the odd result belongs to no lease, and still refuses all earlier
 * leases.
 */
function fenceToWrite(fence: string, sessions: Sessions | undefined): bigint {
  return BigInt(`0x${fence}`) - (sessions?.has(fence) ? 1n : 0n)
}

/** The `KeyFacts` of a cell that has a value and is not locked. */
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
    // A cell written by an atomic operation ends with a record that has its last change's stamp.
    const recordAt = at + cellSize(cells, at) - cellRecordBytes(cells, at)
    return formatStamp(cells, isSerial(cells, at) ? recordAt : at + CELL_STAMP_AT)
  }
}

/** The key and value of a cell that is not the header of a large collection. */
export class CellKey extends CellFacts implements SavedKey {
  readonly value: StoredValue

  constructor(cells: Buffer, at: number, sessions?: Sessions) {
    super(cells, at, sessions)
    this.value = new StoredValue(KINDS[cellKind(cells, at)]!, cellValue(cells, at))
  }
}

/** Yields the large collection whose header is `cell`, and frees its scratch file afterwards. */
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
      ...place,
      key,
      keyspaceId,
      expiresAtMs,
      fence,
      stamp,
      count,
      bytes,
      whole: () => collection.whole(),
      pages: () => collection.pages(),
    }
  } finally {
    await collection.close()
  }
}
