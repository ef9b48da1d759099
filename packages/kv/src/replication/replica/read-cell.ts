import { cellKey, cellSize, KeyMap, keyHash, reconcile } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'

/** Returns a copy of the newest cell that this node's store has of a key. */
export function readCell(
  store: Pick<CellStore, 'read'>,
  partition: number,
  key: Buffer,
): Promise<Buffer | undefined> {
  return new Promise((resolve, reject) => {
    const sink: ReadSink = {
      onRead: (_token, cell, at) =>
        resolve(cell && Buffer.from(cell.subarray(at, at + cellSize(cell, at)))),
      onReadFailed: (_token, error) => reject(error),
    }
    store.read(key, 0, key.length, partition, keyHash(key, 0, key.length), sink, 0)
  })
}

/** Whether `held` is the cell itself, or a newer one of its key. */
export function covers(held: Buffer | undefined, cell: Buffer): boolean {
  return held !== undefined && reconcile(held, 0, cell, 0) >= 0
}

/** Returns the cells for which `held` has neither the cell itself nor a newer one. */
export function uncovered(cells: readonly Buffer[], held: readonly Buffer[]): Buffer[] {
  const byKey = cellsByKey(held)
  return cells.filter((cell) => !covers(byKey.get(cellKey(cell, 0).toString('latin1')), cell))
}

/** Maps each key, as Latin-1 text, to its cell. */
export function cellsByKey(cells: readonly Buffer[]): KeyMap<Buffer> {
  return new KeyMap(cells.map((cell) => [cellKey(cell, 0).toString('latin1'), cell]))
}
