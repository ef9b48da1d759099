import { partitionOfKey } from '@cassiopeia/placement'
import {
  cellKey,
  cellSize,
  inKeyspace,
  isExpired,
  isHeaderCell,
  isSerial,
  kindOfCell,
  serialStateOf,
} from '@cassiopeia/protocol'
import type { CellSource } from '../cells/cell-source'
import { keyspaceCells, shareBelow } from '../cells/keyspace-cells'
import { LockResolver } from '../cells/lock-resolver'
import type { Scratch } from '../cells/scratch'
import type { CollectionPart, KeysPart, SavedKey } from './contents'
import { GenerationCursor } from './generations'
import { hasPrefix, visitLiveCells } from './live-cells'
import { formatPosition, offsetAfter } from './positions'
import { CellKey, collectionPart } from './saved-key'
import { readSessions, type Sessions } from './sessions'

export interface KeysOptions {
  /** Values that have expired by this time are left out. */
  readonly nowMs: number
  /** Default: 0. */
  readonly keyspaceId?: number | undefined
  readonly prefix?: Buffer | undefined
  /** Continues after this key. */
  readonly afterKey?: Buffer | undefined
}

/**
 * Returns the keys that a scan would return, in the same order, including the keys of leases. It
 * makes one pass, plus one request to the source for each large collection. Such requests are cheap
 * for live nodes, which filter the cells; for a saved backup use `readContents`. Only a collection
 * above 16 MiB needs a scratch file. The lease records are read only if a key has an *inherited*
 * fence: a fencing token left by a former value of the key.
 *
 * @throws CassioError as `readContents`.
 */
export async function* readKeys(
  all: CellSource,
  scratch: Scratch,
  options: KeysOptions,
): AsyncGenerator<KeysPart | CollectionPart, void> {
  const { nowMs, prefix, keyspaceId = 0 } = options
  const source = keyspaceCells(all, keyspaceId)
  const whole = (key: Buffer | undefined) => key && inKeyspace(keyspaceId, key)
  const afterKey = whole(options.afterKey)
  // This prefix also skips the elements of collections, which are read separately.
  const wholePrefix = whole(prefix ?? (keyspaceId === 0 ? undefined : Buffer.alloc(0)))
  const { partitionBits } = source
  const locks = new LockResolver(source)
  const generations = new GenerationCursor(source, true)
  const fromPartition = afterKey && partitionOfKey(afterKey, partitionBits)
  const placeOf = (key: Buffer) => ({
    position: formatPosition({ pass: 1, key }),
    share: shareBelow(source, partitionOfKey(key, partitionBits)),
  })
  let sessions: Sessions | undefined
  try {
    for await (const page of source.cells({
      prefix: wholePrefix,
      fromPartition,
      withoutHidden: true,
    })) {
      /** Arrays of plain keys, and single cells that are collection headers or inherit a fence. */
      const found: (SavedKey[] | Buffer)[] = []
      const cells = page.cells.subarray(offsetAfter(page, afterKey, partitionBits))
      await visitLiveCells(cells, locks, (cell, at) => {
        if (!kindOfCell(cell, at).isExported || isExpired(cell, at, nowMs)) return
        if (prefix !== undefined && !hasPrefix(cell, at, prefix)) return
        const last = found.at(-1)
        if (isHeaderCell(cell, at) || hasInheritedFence(cell, at))
          found.push(cell.subarray(at, at + cellSize(cell, at)))
        else if (Array.isArray(last)) last.push(new CellKey(cell, at))
        else found.push([new CellKey(cell, at)])
      })
      for (const each of found) {
        if (Array.isArray(each)) {
          yield { type: 'keys', keys: each, ...placeOf(whole(each.at(-1)!.key)!) }
          continue
        }
        const isInherited = hasInheritedFence(each, 0)
        if (isInherited) sessions ??= await readSessions(source, keyspaceId, locks)
        // A fence ties a key to the lease with that token, so `CellKey` lowers a fence that is in
        // `avoided`. Only inherited fences are lowered: a lease's own key must end with the lease.
        const avoided = isInherited ? sessions : undefined
        const place = placeOf(cellKey(each, 0))
        if (isHeaderCell(each, 0)) {
          yield* collectionPart(each, place, generations, scratch, avoided)
        } else yield { type: 'keys', keys: [new CellKey(each, 0, avoided)], ...place }
      }
    }
  } finally {
    await generations.close()
  }
}

function hasInheritedFence(cells: Buffer, at: number): boolean {
  return isSerial(cells, at) && serialStateOf(cells, at).owner === 'none'
}
