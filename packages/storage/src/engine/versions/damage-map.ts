import { type Disk, type Logger, messageOf } from '@cassiopeia/env'
import type { TableDamage } from '../../jobs/job'
import {
  damagedPartitions,
  type PartitionRange,
  visiblePartitions,
} from '../../table/damaged-partitions'
import { isLocalTable, type TableInfo } from '../../table/table-info'
import type { LiveTable } from './version'

/** The store's `stats` list at most this many damaged pieces. The rest are only logged. */
const DAMAGES_MAX = 1_000

export interface DamageMapParts {
  readonly disk: Disk
  readonly logger: Logger
  readonly pathOf: (table: number) => string
  /** Undefined when the table no longer exists. */
  readonly infoOf: (table: number) => TableInfo | undefined
  readonly live: () => readonly LiveTable[]
  /**
   * Called when it is known which partitions a table's damage affects.
   * @param affectsAny Whether any partition is affected.
   */
  readonly onKnown: (counts: boolean) => void
}

/** A damaged piece of a table. */
interface Piece {
  readonly damage: TableDamage
  /** The partitions whose cells the piece may hold; 'unknown' until the table's index was read. */
  reach: PartitionRange | 'none' | 'unknown'
}

/**
 * Records the damage found in tables, and the partitions that it affects. Damage is forgotten once
 * all these partitions have been dropped: the damaged piece is then never read again, and its table
 * can be merged.
 */
export class DamageMap {
  /** The numbers of the tables that have lost cells. Compaction does not use these tables. */
  readonly tables = new Set<number>()
  /** See `CellStore.distrust`. */
  distrusted: ReadonlySet<number> = new Set()
  private readonly pieces = new Map<number, Piece[]>()
  private reading: Promise<void> | undefined

  constructor(private readonly parts: DamageMapParts) {}

  /** Leaves out the damage of local tables, which loses no data. */
  get damages(): TableDamage[] {
    const pieces = [...this.pieces].flatMap(([table, pieces]) => {
      const info = this.parts.infoOf(table)
      return info !== undefined && isLocalTable({ info }) ? [] : pieces
    })
    return pieces.slice(0, DAMAGES_MAX).map(({ damage }) => damage)
  }

  /** Adds a damaged piece, unless it is known. */
  note(damage: TableDamage): void {
    const { table, at, partition } = damage
    const known = this.pieces.get(table) ?? []
    if (known.some((each) => each.damage.at === at && each.damage.partition === partition)) return
    this.parts.logger.error('damaged block quarantined', { ...damage })
    this.pieces.set(table, [...known, { damage, reach: 'unknown' }])
    this.tables.add(table)
    this.reading ??= this.read()
  }

  /** The local partitions, or else the others, that may lack cells, in rising order. */
  async partitions(areLocal = false): Promise<number[]> {
    await this.idle()
    const reached = new Set(areLocal ? [] : this.distrusted)
    for (const live of this.pieces.size === 0 ? [] : this.parts.live()) {
      if (isLocalTable(live.entry) !== areLocal) continue
      for (const { reach } of this.pieces.get(live.entry.info.number) ?? []) {
        for (const partition of visibleIn(live, reach)) reached.add(partition)
      }
    }
    return [...reached].sort((a, b) => a - b)
  }

  /** Forgets damage that no longer matters. Call it after a table change or a partition drop. */
  refresh(): void {
    if (this.pieces.size === 0) return
    const live = new Map(this.parts.live().map((each) => [each.entry.info.number, each]))
    for (const [table, pieces] of this.pieces) {
      const entry = live.get(table)
      const isGone = this.parts.infoOf(table) === undefined
      const affectsAny = ({ reach }: Piece) =>
        reach === 'unknown' || entry === undefined || visibleIn(entry, reach).length > 0
      const left = isGone
        ? []
        : pieces.filter((piece) => piece.reach === 'none' || affectsAny(piece))
      if (left.length === 0) this.pieces.delete(table)
      else this.pieces.set(table, left)
      if (!left.some(affectsAny)) this.tables.delete(table)
    }
  }

  /** Resolves when the affected partitions of all damage found so far are known. */
  async idle(): Promise<void> {
    await this.reading
  }

  private async read(): Promise<void> {
    // Wait one microtask, so that the caller of `note` finishes first.
    await undefined
    for (;;) {
      const isUnknown = ({ reach }: Piece) => reach === 'unknown'
      const next = [...this.pieces].find(([, pieces]) => pieces.some(isUnknown))
      if (next === undefined) break
      const [table, pieces] = next
      await this.measure(table, pieces.filter(isUnknown))
      this.refresh()
      this.parts.onKnown(this.tables.has(table))
    }
    this.reading = undefined
  }

  private async measure(table: number, pieces: readonly Piece[]): Promise<void> {
    const { disk, logger, pathOf, infoOf } = this.parts
    const info = infoOf(table)
    const all = info && { from: info.first.partition, to: info.last.partition }
    let ranges: readonly (PartitionRange | undefined)[] = []
    try {
      const damages = pieces.map(({ damage }) => damage)
      if (info !== undefined) {
        ranges = await damagedPartitions(disk, pathOf(table), info, damages)
      }
    } catch (error) {
      logger.warn('a damaged table cannot be read', { table, error: messageOf(error) })
      ranges = pieces.map(() => all)
    }
    for (const [i, piece] of pieces.entries()) {
      const { partition } = piece.damage
      // A damaged value affects only its own key.
      const own = partition === undefined ? undefined : { from: partition, to: partition }
      piece.reach = own ?? ranges[i] ?? 'none'
    }
  }
}

function visibleIn({ entry, hidden }: LiveTable, reach: Piece['reach']): number[] {
  return typeof reach === 'string' ? [] : visiblePartitions(reach, entry.after, hidden)
}
