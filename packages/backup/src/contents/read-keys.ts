import { partitionOfKey } from '@cassiopeia/placement'
import {
  cellKey,
  cellKind,
  cellSize,
  HEADER_KIND,
  isExpired,
  keyBeginsWith,
  OWN_KEY_PREFIX,
} from '@cassiopeia/protocol'
import type { CellSource } from '../cells/cell-source'
import { LockResolver } from '../cells/lock-resolver'
import type { Scratch } from '../cells/scratch'
import type { CollectionPart, KeysPart, SavedKey } from './contents'
import { GenerationCursor } from './generations'
import { visitLiveCells } from './live-cells'
import { formatPosition, offsetAfter } from './positions'
import { CellKey, collectionPart } from './saved-key'

export interface KeysOptions {
  /** Values that have expired by then are left out. */
  readonly nowMs: number
  readonly prefix?: Buffer | undefined
  /** Continues behind this key. */
  readonly afterKey?: Buffer | undefined
}

/**
 * Returns the keys that a scan would return, in the same order, and with the keys of leases. It
 * needs one pass, but asks the source for each large collection separately. That is cheap for a
 * cut, whose nodes select the cells; for a saved point use `readContents`. Only a collection above
 * 16 MiB needs a scratch file.
 *
 * @throws CassioError as `readContents`.
 */
export async function* readKeys(
  source: CellSource,
  scratch: Scratch,
  { nowMs, prefix, afterKey }: KeysOptions,
): AsyncGenerator<KeysPart | CollectionPart, void> {
  const { partitionBits } = source
  const locks = new LockResolver(source)
  const generations = new GenerationCursor(source, true)
  const fromPartition = afterKey && partitionOfKey(afterKey, partitionBits)
  const placeOf = (key: Buffer) => ({
    position: formatPosition({ pass: 1, key }),
    share: partitionOfKey(key, partitionBits) / 2 ** partitionBits,
  })
  try {
    for await (const page of source.cells({ prefix, fromPartition, withoutHidden: true })) {
      /** Runs of plain keys, and the cells with headers between them. */
      const found: (SavedKey[] | Buffer)[] = []
      const cells = page.cells.subarray(offsetAfter(page, afterKey, partitionBits))
      await visitLiveCells(cells, locks, (cell, at) => {
        if (keyBeginsWith(cell, at, OWN_KEY_PREFIX) || isExpired(cell, at, nowMs)) return
        if (prefix !== undefined && !keyBeginsWith(cell, at, prefix)) return
        const last = found.at(-1)
        if (cellKind(cell, at) === HEADER_KIND)
          found.push(cell.subarray(at, at + cellSize(cell, at)))
        else if (Array.isArray(last)) last.push(new CellKey(cell, at))
        else found.push([new CellKey(cell, at)])
      })
      for (const each of found) {
        if (Array.isArray(each)) yield { type: 'keys', keys: each, ...placeOf(each.at(-1)!.key) }
        else yield* collectionPart(each, placeOf(cellKey(each, 0)), generations, scratch)
      }
    }
  } finally {
    await generations.close()
  }
}
