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

/** The transaction that a record has committed, and its writes by their keys as latin1. */
interface Outcome {
  readonly transaction: string
  readonly writes: ReadonlyMap<string, StoredValue | null>
}

/**
 * Gives locked keys the values that they would get after a power cut, when a waiting node ends
 * their transactions (`KeyLocks` in the server):
 *
 * | the key's newest cell | the lock's record | the key gets |
 * | --- | --- | --- |
 * | is locked | has committed this transaction, and writes the key | the record's value |
 * | is locked | has committed it, and does not write the key | its old value |
 * | is locked | has another transaction, or is missing | its old value |
 * | is a plain write above a lock | anything | that write, so it needs no resolving |
 *
 * The third row is right for a record that was used again, too. A committed transaction keeps its
 * record and its writes until a quorum has unlocked each of its keys. So a lock that a quorum's
 * newest cell still shows at the same moment is that of a transaction that did not take place.
 * The fourth is `HeldLock.isOverwritten`: the write is ordered after the transaction.
 *
 * The records are read when the first lock is met, and stay in memory. A node has at most 1,024,
 * and empties those above 4 KiB after use.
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

  /** Returns the cell that unlocking a locked one would write. It may be a tombstone. */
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
      // Recovery would give the change a new stamp. That of the lock is above the old version, too.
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
