import {
  CELL_STAMP_AT,
  cellKey,
  cellSize,
  cellValue,
  decodeTransactionRecord,
  isTombstone,
  KeyMap,
  liveValueOf,
  makeSerialCell,
  ownerAfter,
  STAMP_BYTES,
  type StoredValue,
  serialStateOf,
  stampText,
} from '@cassiopeia/protocol'
import type { CellSource } from './cell-source'

/** The id of a committed transaction, and its writes by key (as latin1 text). */
interface Outcome {
  readonly transaction: string
  readonly writes: ReadonlyMap<string, StoredValue | null>
}

/**
 * Resolves the keys that transactions had locked at the moment of a backup. Each key gets the value
 * that crash recovery (`KeyLocks` in the server) would give it. A lock names its transaction and a
 * transaction record. A transaction commits by storing its id and its writes in that record.
 * Records are reused, so a record names only the last transaction that committed in it:
 *
 * | the key's newest cell | the lock's record | the key gets |
 * | --- | --- | --- |
 * | is locked | names the lock's transaction, and writes the key | the record's value |
 * | is locked | names the lock's transaction, and does not write the key | its old value |
 * | is locked | names another transaction, or is missing | its old value |
 * | is a plain write, newer than a lock | anything | that write, so it needs no resolving |
 *
 * Row 3 is safe, because a record is not reused until a quorum has unlocked each key of its
 * committed transaction. So if the record names another transaction while a quorum's newest cell is
 * still locked, the lock's transaction did not commit. In row 4, the write is ordered after the
 * transaction (see `HeldLock.isOverwritten`).
 *
 * The records are loaded when the first lock is found, and stay in memory. They are small: a node
 * has at most 1,024 records, and empties any record above 4 KiB after use.
 */
export class LockResolver {
  private records: Map<string, Buffer> | undefined
  private readonly outcomes = new Map<string, Outcome | undefined>()

  constructor(private readonly source: Pick<CellSource, 'records'>) {}

  /** Whether `resolve` may be called. */
  get isLoaded(): boolean {
    return this.records !== undefined
  }

  async load(): Promise<void> {
    const records = new Map<string, Buffer>()
    for await (const { cells } of this.source.records()) {
      for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
        if (isTombstone(cells, at)) continue
        records.set(cellKey(cells, at).toString('latin1'), cellValue(cells, at))
      }
    }
    this.records = records
  }

  /** Returns the cell that unlocking this cell would write. The result may be a tombstone. */
  resolve(cells: Buffer, at: number): Buffer {
    const key = cellKey(cells, at)
    const { lock, ...state } = serialStateOf(cells, at)
    const outcome = this.outcomeIn(lock!.recordKey.toString('latin1'))
    const isCommitted = outcome?.transaction === lock!.transaction
    const written = isCommitted ? outcome.writes.get(key.toString('latin1')) : undefined
    const old = liveValueOf(cells, at) ?? null
    const value = written === undefined ? old : written
    const stampAt = at + CELL_STAMP_AT
    const change = written !== undefined && {
      // Recovery would use a new stamp, but the lock's stamp also sorts after the old value's.
      changed: stampText(cells, stampAt),
      owner: ownerAfter(key, { ...state, value: old ?? undefined }, written),
      precedence: undefined,
    }
    return makeSerialCell({
      key,
      value: value?.bytes,
      kind: value?.kind ?? 0,
      expiryMs: value?.expiryMs ?? 0,
      stamp: cells.subarray(stampAt, stampAt + STAMP_BYTES),
      record: { ...state, ...change, done: [] },
    })
  }

  private outcomeIn(recordKey: string): Outcome | undefined {
    if (!this.outcomes.has(recordKey)) {
      const bytes = this.records!.get(recordKey)
      this.outcomes.set(recordKey, bytes && decodeOutcome(bytes))
    }
    return this.outcomes.get(recordKey)
  }
}

function decodeOutcome(bytes: Buffer): Outcome {
  const { transaction, writes } = decodeTransactionRecord({ value: { bytes } })
  return {
    transaction,
    writes: new KeyMap(writes.map(({ key, value }) => [key.toString('latin1'), value])),
  }
}
