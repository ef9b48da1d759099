import {
  cellsOfWrites,
  contentOfCell,
  datedCell,
  type Entry,
  highestCovering,
  isDatedCell,
  KeyPart,
  lowestTimestamp,
  outsideRanges,
  type PartitionChange,
  type PartitionHeader,
  partAtOf,
  placeEndOf,
  type RowWrite,
  timestampOfCell,
} from '@cassiopeia/cql'
import { quorumOf, type Row } from '@cassiopeia/kv'
import {
  CELL_STAMP_AT,
  type ConsistencyCode,
  ConsistencyLevel,
  compareStamps,
  isTombstone,
  KeyMap,
  KeySet,
  type StampText,
} from '@cassiopeia/protocol'

/** A condition's timestamp rises above those that it has read, unless they are further ahead. */
const AHEAD_MS_MAX = 10_000
/** A driver's timestamp may be this far behind the leader's clock, for the network's delay. */
const DRIVER_BEHIND_MS = 50
/** It may be this far ahead, because drivers count within a millisecond. */
const DRIVER_AHEAD_MS = 1
/** Counters ignore timestamps above this one, so that their own stay within 64 bits. */
const TIMESTAMP_MAX = 2n ** 63n - 2n ** 48n
/** Another leader may copy the same cells until its round ends, and its clock may be ahead. */
const COPYING_MS = 60_000

/** The fields that a header gets from the one that it replaces. */
export type Inherited = Pick<PartitionHeader, 'replacedLowest' | 'holdUntilMs'>

/** Returns the stored cell under the key of each given cell. Only its stamp is needed. */
type FindCells = (cells: readonly Buffer[]) => Promise<readonly (Buffer | undefined)[]>

/** The rules that the safety of conditions rests on. Pure. `group-round.ts` applies them. */
export class ConditionRules {
  /**
   * Returns the listed cells that must be written before a header is replaced or removed. A cell
   * is stored if its key has that stamp or a later one, or if it has a dated copy.
   *
   * A proof does not show that all cells exist or none: a read may have copied some of them from
   * a replica that was then lost. And finding none does not show that none existed, because a plain
   * write may have replaced it. So a lasting change is always completed. That brings nothing back:
   * while a header exists, the sweep keeps the deletes that may hide its cells.
   *
   * @param isProven Whether a proof covers the listed stamps, so that no replica takes them again.
   */
  async lacking(
    { cells, isLasting }: PartitionHeader,
    isProven: boolean,
    find: FindCells,
    findCopies: FindCells = find,
  ): Promise<Buffer[]> {
    const orders = (await find(cells)).map((found, at) =>
      found === undefined ? -1 : compareStamps(found, CELL_STAMP_AT, cells[at]!, CELL_STAMP_AT),
    )
    // The copy of a dated cell has the same key, and a later stamp.
    const absent = cells.filter((cell, at) =>
      isDatedCell(cell) ? orders[at] !== 0 : orders[at]! < 0,
    )
    const copies = await findCopies(absent.map((cell) => datedCell(cell)))
    const lacking = absent.filter((_, at) => copies[at] === undefined)
    const isBegun = orders.includes(0) || lacking.length < absent.length
    return isLasting || isBegun || !isProven ? lacking : []
  }

  /**
   * Returns the fields by which the next header keeps the sweep from removing deletes.
   *
   * A dated copy of a listed cell has a new stamp, so the proof that ends a delete's grace period
   * need not cover it. A sweeping replica that lacks the copy would find that the delete hides
   * nothing. So all later headers hold the deletes from the copy's timestamp on, until a proof
   * covers its stamp. The sweep reads a header before its rows, so it sees the hold or the copy.
   *
   * @param copiedMs The time of stamps at which copies of the header's cells were found or written.
   */
  inheritedFrom(header: PartitionHeader, proofMs: number, copiedMs?: number): Inherited {
    const { replacedLowest, holdUntilMs = 0 } = header
    const inherited =
      holdUntilMs > proofMs
        ? { replacedLowest, holdUntilMs }
        : { replacedLowest: lowestTimestamp(header) }
    if (copiedMs === undefined) return inherited
    return { ...inherited, holdUntilMs: Math.max(holdUntilMs, Math.ceil(copiedMs) + COPYING_MS) }
  }

  /**
   * Whether no other change was decided since the rows were read. Each change of a header has a
   * stamp of its own. Only the absence of a header can recur, and that takes a minute.
   */
  isUnchanged(read: StampText, present: StampText): boolean {
    return read === present
  }

  /**
   * Returns the highest timestamp among the cells that a new write must not be hidden by. A plain
   * write far in the future goes on hiding conditional ones, as in Cassandra. Otherwise one wrong
   * client would drag all later timestamps of the partition along. A counter has no plain writes,
   * and an increment must always count.
   */
  highestRead(cells: readonly Buffer[], wallMs: number, hasCounters: boolean): bigint {
    const limit = hasCounters ? TIMESTAMP_MAX : microsOf(wallMs + AHEAD_MS_MAX)
    return highestUpTo(cells, limit)
  }

  /**
   * Returns the timestamp of a change, which is the leader's time. The driver's stands for that
   * time if the two agree, so that the same client's next plain write wins against the change. A
   * delete of a range or CQL partition covers rows that were not read, so it is never earlier.
   * @param above The timestamp of the previous change, or `highestRead` if that is higher.
   */
  timestampAbove(above: bigint, driver: bigint, wallMs: number, change: PartitionChange): bigint {
    const aheadMs = Number(driver) / 1000 - wallMs
    const agrees = aheadMs < DRIVER_AHEAD_MS && aheadMs > (isWide(change) ? 0 : -DRIVER_BEHIND_MS)
    const wanted = agrees ? driver : microsOf(wallMs)
    return wanted > above ? wanted : above + 1n
  }

  /**
   * Whether a change with this result of `timestampAbove` should get `highestRival` as its bound.
   * Otherwise one client whose clock is ahead would lift all later changes of the CQL partition,
   * and these would hide the plain writes of other clients.
   */
  isLifted(timestamp: bigint, wallMs: number, change: PartitionChange): boolean {
    const isAhead = Number(timestamp) / 1000 > wallMs + DRIVER_BEHIND_MS
    // A delete of the CQL partition has all cells as its rivals.
    const deletesAll = () => change.effects.some(({ target }) => target.kind === 'partition')
    return isAhead && !change.table.hasCounters && !deletesAll()
  }

  /**
   * Returns how long a change with these writes must wait for the clock. Until then, it would hide
   * later plain writes. A change need not wait if the stored cells would hide those anyway.
   * @param known The head and the written rows, with all earlier changes.
   */
  waitMs(
    writes: readonly RowWrite[],
    known: readonly Buffer[],
    wallMs: number,
    change: PartitionChange,
  ): number {
    const { hasCounters, clustering } = change.table
    const lastMs = writes.reduce((ms, { timestamp }) => Math.max(ms, Number(timestamp) / 1000), 0)
    const aheadMs = Math.ceil(lastMs - wallMs)
    if (hasCounters || aheadMs <= DRIVER_AHEAD_MS) return 0
    if (clustering.length > 0 && isWide(change)) return aheadMs
    // Only a node's wrong clock raises a change further. Waiting would then block the row.
    if (aheadMs <= DRIVER_BEHIND_MS || aheadMs > AHEAD_MS_MAX + DRIVER_AHEAD_MS) return 0
    const from = microsOf(lastMs - DRIVER_BEHIND_MS)
    const ahead = known.filter((cell) => !isTombstone(cell, 0) && timestampOfCell(cell) >= from)
    return coversAll(ahead, cellsOfWrites(writes)) ? 0 : aheadMs
  }

  /**
   * Returns the highest timestamp below `limit` among the cells that may hide an entry of
   * `written`, or that such an entry must hide. Readers cannot see the order of other entries.
   * @param cells The head and the written rows, with all earlier changes.
   * @param covered The cells of the rows in the ranges that `written` deletes.
   */
  highestRival(
    cells: Iterable<Buffer>,
    covered: readonly Buffer[],
    written: readonly Buffer[],
    limit: bigint,
  ): bigint {
    const subjectsByRow = new KeyMap<Set<Subject>>()
    for (const cell of written) {
      const subjects = subjectsByRow.get(rowOf(cell)) ?? new Set()
      for (const subject of subjectsOf(cell)) subjects.add(subject)
      subjectsByRow.set(rowOf(cell), subjects)
    }
    let highest = highestUpTo(covered, limit - 1n)
    const ranges: Buffer[] = []
    for (const cell of cells) {
      const timestamp = isTombstone(cell, 0) ? 0n : timestampOfCell(cell)
      if (timestamp <= highest || timestamp >= limit) continue
      const own = subjectsByRow.get(rowOf(cell))
      // A delete of the same range stays a rival, because the header lists only the later one.
      if (own === undefined && cell[partAtOf(cell)] === KeyPart.ranges) {
        ranges.push(cell)
        continue
      }
      if (own === undefined && cell[partAtOf(cell)] === KeyPart.rows) continue
      const isRival = (subject: Subject) => subject === 'delete' || own?.has(subject)
      if (own?.has('delete') || subjectsOf(cell).some(isRival)) highest = timestamp
    }
    const covering = highestCovering(written, ranges)
    return covering > highest ? covering : highest
  }

  /**
   * Whether the caller's datacenter may have acknowledged plain writes that a read at QUORUM
   * misses. The caller then reads the rows itself, and sends their cells along.
   */
  sendsAlong(row: Row): boolean {
    if (row.scheme === undefined) return false
    const home = quorumOf(row, ConsistencyLevel.QUORUM).joint.replicas
    return (quorumOf(row, ConsistencyLevel.LOCAL_QUORUM).present.replicas & ~home) !== 0
  }

  /** Whether the leader's write at QUORUM does not meet the caller's level. */
  writesAgain(row: Row, level: ConsistencyCode): boolean {
    const { QUORUM } = ConsistencyLevel
    return level !== QUORUM && !quorumOf(row, QUORUM).present.implies(quorumOf(row, level).joint)
  }
}

function highestUpTo(cells: readonly Buffer[], limit: bigint): bigint {
  let highest = 0n
  for (const cell of cells) {
    const timestamp = isTombstone(cell, 0) ? 0n : timestampOfCell(cell)
    if (timestamp > highest && timestamp <= limit) highest = timestamp
  }
  return highest
}

function isWide({ effects }: PartitionChange): boolean {
  return effects.some(({ target }) => target.kind === 'range' || target.kind === 'partition')
}

/** A column's number, or the kind of an entry that has no column. */
type Subject = number | Entry['kind']

function subjectsOf(cell: Buffer): Subject[] {
  return contentOfCell(cell).entries.map((entry) => ('column' in entry ? entry.column : entry.kind))
}

/** Whether `stored` sets or deletes everything that `written` does. */
function coversAll(stored: readonly Buffer[], written: readonly Buffer[]): boolean {
  const deletes = stored.filter((cell) => subjectsOf(cell).includes('delete'))
  const deletesIn = (part: KeyPart) => deletes.filter((cell) => cell[partAtOf(cell)] === part)
  // Among the static cells, a delete is that of the whole CQL partition.
  if (deletesIn(KeyPart.statics).length > 0) return true
  const rows = new KeySet(deletesIn(KeyPart.rows).map(rowOf))
  const targets = new KeySet(stored.flatMap(targetsOf))
  return outsideRanges(written, deletesIn(KeyPart.ranges)).every(
    (cell) => rows.has(rowOf(cell)) || targetsOf(cell).every((target) => targets.has(target)),
  )
}

/** Returns a name for what each entry sets or deletes. */
function targetsOf(cell: Buffer): string[] {
  return contentOfCell(cell).entries.map((entry) => {
    const path = entry.kind === 'element' ? entry.path.toString('hex') : ''
    return `${entry.kind} ${'column' in entry ? entry.column : ''} ${path} ${rowOf(cell)}`
  })
}

function rowOf(cell: Buffer): string {
  return cell.toString('latin1', partAtOf(cell), placeEndOf(cell))
}

function microsOf(ms: number): bigint {
  return BigInt(Math.floor(ms * 1000))
}
