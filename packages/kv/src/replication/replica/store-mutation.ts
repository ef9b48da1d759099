import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  type CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKey,
  cellKeyLength,
  compareStamps,
  isRefusal,
  isSerial,
  keyHash,
  ReplicaOutcome,
  totalLength,
  WriteMode,
} from '@cassiopeia/protocol'
import type { CellStore, WriteSink } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import { isStatementCell } from '../statement-copies/whole-rule'
import type { LocalReplica, PlacedCell } from './local-replica'
import { readRefusal, writeRefusal } from './outcomes'
import { covers, readCell } from './read-cell'
import { CutoffVerdict } from './repair-cutoffs'

export interface MutationStore {
  readonly store: Pick<CellStore, 'group' | 'read' | 'isPending' | 'settled'>
  readonly local: LocalReplica
  readonly stamper: Stamper
}

/**
 * Pairs each cell with its partition and the hash of its key.
 * @returns undefined if there are no cells, or if a cell is atomic or of another partition.
 */
export function placeCells(
  cells: readonly Buffer[],
  partition: number,
  partitionBits: number,
): PlacedCell[] | undefined {
  const placed: PlacedCell[] = new Array(cells.length)
  for (let i = 0; i < cells.length; i += 1) {
    const cell = cells[i]!
    const keyTo = CELL_HEADER_BYTES + cellKeyLength(cell, 0)
    const hash = keyHash(cell, CELL_HEADER_BYTES, keyTo)
    const found = partitionOfKeyAt(cell, CELL_HEADER_BYTES, keyTo, hash, partitionBits)
    if (found !== partition || isSerial(cell, 0)) return undefined
    placed[i] = { cell, partition, hash }
  }
  return placed.length > 0 ? placed : undefined
}

/**
 * Stores the cells of a mutation (a write of several cells of one partition) on this replica.
 *
 * @param mode With `write` or `hint`, all cells are stored or none. With `repair`, the cells are
 * copies from other replicas: proven ones are ignored, and only those of CQL statements are stored
 * together. With `check`, nothing is stored, and the outcome is `none` if a cell is missing.
 * @param onStored Gets `applied` once the replica durably holds each cell or a newer one, or else a
 * refusal. It is never called before this returns.
 * @returns the outcome if it is known immediately. Then `onStored` is not called.
 */
export function storeMutation(
  { store, local, stamper }: MutationStore,
  mode: WriteMode,
  cells: readonly PlacedCell[],
  onStored: (outcome: ReplicaOutcome) => void,
): ReplicaOutcome | undefined {
  if (mode === WriteMode.check) {
    void checkHeld({ store, local }, cells).then(onStored, (error) => onStored(readRefusal(error)))
    return undefined
  }
  const newest = newestOf(cells)
  if (stamper.isTooFarAhead(newest, CELL_STAMP_AT)) return ReplicaOutcome.stampAhead
  stamper.observe(newest, CELL_STAMP_AT)
  const sink = new MutationSink(onStored)
  if (mode !== WriteMode.repair) {
    sink.pending = cells.length
    const refusal = local.writeTogether(store, cells, sink, mode)
    return typeof refusal === 'object' ? writeRefusal(refusal) : refusal
  }
  const give = () => {
    for (const { cell, partition, hash } of cells) {
      const unwritten = local.write(mode, cell, 0, partition, hash, sink, 0)
      if (unwritten === undefined) sink.pending += 1
      else if (isRefusal(unwritten)) sink.outcome = unwritten
    }
  }
  if (cells.some(({ cell }) => isStatementCell(cell, 0))) {
    const refusal = local.copyTogether(store, totalLength(cells.map(({ cell }) => cell)), give)
    if (refusal !== undefined) return writeRefusal(refusal)
  } else give()
  return sink.pending === 0 ? sink.outcome : undefined
}

/** Returns `applied` if this replica needs none of the cells, after its pending writes. */
async function checkHeld(
  { store, local }: Omit<MutationStore, 'stamper'>,
  cells: readonly PlacedCell[],
): Promise<ReplicaOutcome> {
  // A closed partition is being emptied.
  if (local.closed.has(cells[0]!.partition)) return ReplicaOutcome.overloaded
  for (const { cell, partition, hash } of cells) {
    const verdict = local.cutoffs.verdictOn(partition, WriteMode.repair, cell, CELL_STAMP_AT)
    if (verdict === CutoffVerdict.proven) continue
    const isHeld = async () => covers(await readCell(store, partition, cellKey(cell, 0)), cell)
    const wasPending = store.isPending(hash)
    if (await isHeld()) continue
    if (!wasPending) return ReplicaOutcome.none
    await store.settled()
    if (!(await isHeld())) return ReplicaOutcome.none
  }
  return ReplicaOutcome.applied
}

/** Waits until the store has answered for all cells of a mutation. */
class MutationSink implements WriteSink {
  readonly ignoresNewer = true
  pending = 0
  outcome: ReplicaOutcome = ReplicaOutcome.applied

  constructor(private readonly onStored: (outcome: ReplicaOutcome) => void) {}

  onWritten(): void {
    this.pending -= 1
    if (this.pending === 0) this.onStored(this.outcome)
  }

  onWriteFailed(_token: number, error: CassioError): void {
    this.outcome = writeRefusal(error)
    this.onWritten()
  }
}

function newestOf(cells: readonly PlacedCell[]): Buffer {
  let newest = cells[0]!.cell
  for (let i = 1; i < cells.length; i += 1) {
    const { cell } = cells[i]!
    if (compareStamps(cell, CELL_STAMP_AT, newest, CELL_STAMP_AT) > 0) newest = cell
  }
  return newest
}
