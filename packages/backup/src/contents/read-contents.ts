import { partitionOfKey } from '@cassiopeia/placement'
import {
  cellBytes,
  cellKey,
  cellSize,
  cellValue,
  FILE_KEY_PREFIX,
  generationPrefix,
  isDeletedRow,
  isExpired,
  isHeaderCell,
  isSerial,
  keyBeginsWith,
  keyHash,
  kindOfCell,
  liveValueOf,
  NEVER,
  serialStateOf,
  writeCell,
} from '@cassiopeia/protocol'
import { partitionOfCell } from '../cells/cell-pages'
import { CellSorter } from '../cells/cell-sorter'
import type { CellPage, CellSource } from '../cells/cell-source'
import { keyspaceCells, shareBelow } from '../cells/keyspace-cells'
import { LockResolver } from '../cells/lock-resolver'
import type { Scratch } from '../cells/scratch'
import type { ContentPart, ContentsOptions, SavedFile, SavedKey } from './contents'
import { GenerationCursor } from './generations'
import { hasPrefix, visitLiveCells } from './live-cells'
import { formatPosition, lastKeyOf, offsetAfter, type Position, parsePosition } from './positions'
import { orderOfFileCell, UploadJoin } from './saved-files'
import { CellKey, collectionPart } from './saved-key'
import { addSessions, LEASE_RECORDS, type Sessions } from './sessions'

/**
 * Turns raw cells into what users have stored: keys, large collections and files. A large
 * collection is stored as a header cell and many element cells. There are two passes:
 *
 * 1. All cells are read, and their locks are resolved. Plain keys are returned immediately. A cell
 *    is **deferred** if interpreting it requires cells of other partitions. A deferred cell is
 *    wrapped in a cell whose key sorts it next to the related cells, and goes to a `CellSorter`.
 * 2. The deferred cells are read in sorted order.
 *
 * | cell | pass 1 | pass 2 |
 * | --- | --- | --- |
 * | a collection's header | deferred, sorted by its elements' prefix | a scan finds the elements |
 * | a key that is marked as owned by a lease | left out | |
 * | any other key with a fencing token | deferred, sorted by key | left out if a lease lists it |
 * | a lease's record | its lists of keys are remembered | |
 * | a file's record, hash lists and bucket copy | deferred, sorted by upload | left out if no record |
 * | any other internal key | left out | |
 *
 * A resumed run repeats pass 1 to collect the deferred cells, but returns nothing twice.
 *
 * @see docs/internals/backups.md
 * @throws CassioError CASSIO_CORRUPT for a damaged value; CASSIO_STORAGE; the source's errors.
 */
export function readContents(
  source: CellSource,
  scratch: Scratch,
  options: ContentsOptions,
): AsyncGenerator<ContentPart, void> {
  const { keyspaceId } = options
  const wanted = keyspaceId === undefined ? source : keyspaceCells(source, keyspaceId)
  return new ContentsReader(wanted, scratch, options).parts()
}

class ContentsReader {
  private readonly after: Position | undefined
  private readonly deferred: CellSorter
  private readonly sessions: Sessions = new Map()
  /** For the progress: the size of all cells read, and of the collection elements among them. */
  private bytes = 0
  private elementBytes = 0
  private share = 0

  constructor(
    private readonly source: CellSource,
    private readonly scratch: Scratch,
    private readonly options: ContentsOptions,
  ) {
    this.after = options.after === undefined ? undefined : parsePosition(options.after)
    this.deferred = new CellSorter(source.partitionBits, scratch)
  }

  async *parts(): AsyncGenerator<ContentPart, void> {
    yield* this.firstPass()
    const generations = new GenerationCursor(this.source, false)
    try {
      yield* this.secondPass(generations)
    } finally {
      await generations.close()
    }
  }

  private async *firstPass(): AsyncGenerator<ContentPart, void> {
    const { source, after } = this
    const locks = new LockResolver(source)
    for await (const page of source.cells()) {
      const { cells } = page
      const from =
        after?.pass === 2 ? cells.length : offsetAfter(page, after?.key, source.partitionBits)
      const keys: SavedKey[] = []
      await visitLiveCells(cells.subarray(0, from), locks, (cell, at) => this.sortOut(cell, at))
      await visitLiveCells(cells.subarray(from), locks, (cell, at) => {
        if (this.sortOut(cell, at)) keys.push(new CellKey(cell, at))
      })
      await this.deferred.spillIfFull()
      this.bytes += cells.length
      const position = from === cells.length ? after! : { pass: 1 as const, key: lastKeyOf(page) }
      yield { type: 'keys', keys, position: formatPosition(position), share: this.shareAt(page) }
    }
  }

  /** The progress in pass 1. Large collections are skipped, so their share is left for pass 2. */
  private shareAt({ lastPartition }: CellPage): number {
    const share = shareBelow(this.source, lastPartition)
    this.share = Math.max(this.share, share * (1 - this.elementBytes / this.bytes))
    return this.share
  }

  /** Defers or drops a cell. @returns true if it is a plain key instead, which pass 1 returns. */
  private sortOut(cells: Buffer, at: number): boolean {
    const { prefix, nowMs, leftOut, withoutFiles, isExport } = this.options
    const { restores, isExported } = kindOfCell(cells, at)
    if (isExport ? !isExported : restores !== 'keys') {
      const wantsFiles = !prefix?.length && !withoutFiles && !isExport
      if (restores === 'parts') this.elementBytes += cellSize(cells, at)
      else if (hasPrefix(cells, at, LEASE_RECORDS)) addSessions(this.sessions, cellValue(cells, at))
      else if (restores === 'files' && wantsFiles && keyBeginsWith(cells, at, FILE_KEY_PREFIX)) {
        const order = orderOfFileCell(cells, at)
        if (order !== undefined) this.defer(order, cells, at)
      }
      return false
    }
    if (prefix !== undefined && !hasPrefix(cells, at, prefix)) return false
    if (isExpired(cells, at, nowMs)) {
      if (leftOut !== undefined && !isSqlMark(cells, at)) leftOut.expired += 1
    } else if (isSerial(cells, at) && serialStateOf(cells, at).owner === 'lease') {
      if (leftOut !== undefined) leftOut.leased += 1
    } else if (isHeaderCell(cells, at)) this.defer(orderOfHeader(cells, at), cells, at)
    else if (hasFence(cells, at)) this.defer(cellKey(cells, at), cells, at)
    else return true
    return false
  }

  private defer(order: Buffer, cells: Buffer, at: number): void {
    const cell = cells.subarray(at, at + cellSize(cells, at))
    const wrapped = Buffer.allocUnsafe(cellBytes(order.length, cell.length))
    writeCell(wrapped, 0, order, cell, 0, 0)
    this.deferred.add(wrapped)
  }

  private async *secondPass(generations: GenerationCursor): AsyncGenerator<ContentPart, void> {
    const { partitionBits } = this.source
    const afterKey = this.after?.pass === 2 ? this.after.key : undefined
    const fromPartition = afterKey && partitionOfKey(afterKey, partitionBits)
    const uploads = new UploadJoin()
    for await (const page of this.deferred.finish().cells({ fromPartition })) {
      const { cells } = page
      let keys: SavedKey[] = []
      let files: SavedFile[] = []
      /** The offset of the last cell that is in `keys` or `files`. */
      let lastAt = 0
      const placeOf = (at: number) => {
        const share = shareBelow(this.source, partitionOfCell(cells, at, partitionBits))
        const position = formatPosition({ pass: 2, key: cellKey(cells, at) })
        return { position, share: this.share + share * (1 - this.share) }
      }
      function* flush(): Generator<ContentPart, void> {
        if (keys.length > 0) yield { type: 'keys', keys, ...placeOf(lastAt) }
        if (files.length > 0) yield { type: 'files', files, ...placeOf(lastAt) }
        keys = []
        files = []
      }
      const from = offsetAfter(page, afterKey, partitionBits)
      for (let at = from; at < cells.length; at += cellSize(cells, at)) {
        const cell = cellValue(cells, at)
        if (keyBeginsWith(cell, 0, FILE_KEY_PREFIX)) {
          const file = uploads.add(cell)
          if (file === undefined) continue
          if (keys.length > 0) yield* flush()
          files.push(file)
        } else if (this.isListed(cell)) continue
        else if (isHeaderCell(cell, 0)) {
          yield* flush()
          yield* collectionPart(cell, placeOf(at), generations, this.scratch, this.sessions)
        } else {
          if (files.length > 0) yield* flush()
          keys.push(new CellKey(cell, 0, this.sessions))
        }
        lastAt = at
      }
      yield* flush()
    }
  }

  /** Whether a key without a stored owner is listed by a lease, and so belongs to that lease. */
  private isListed(cell: Buffer): boolean {
    if (!isSerial(cell, 0)) return false
    const { leftOut } = this.options
    const { fence, owner } = serialStateOf(cell, 0)
    const keys = owner === undefined ? this.sessions.get(fence) : undefined
    const isListed = keys?.has(cellKey(cell, 0).toString('latin1')) === true
    if (isListed && leftOut !== undefined) leftOut.leased += 1
    return isListed
  }
}

/** Whether the cell marks a deleted SQL row. An expired mark does not count as an expired key. */
function isSqlMark(cells: Buffer, at: number): boolean {
  return isDeletedRow(cellKey(cells, at), liveValueOf(cells, at)!)
}

function hasFence(cells: Buffer, at: number): boolean {
  return isSerial(cells, at) && serialStateOf(cells, at).fence !== NEVER
}

/** A header's sort key. After data loss, two headers may share elements; a hash separates them. */
function orderOfHeader(cells: Buffer, at: number): Buffer {
  const key = cellKey(cells, at)
  const hash = Buffer.from(keyHash(key, 0, key.length).toString(16))
  return Buffer.concat([generationPrefix(key, cellValue(cells, at)), hash])
}
