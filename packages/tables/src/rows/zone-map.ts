import { firstIndexWhere, LOWEST_RANK, type Rank } from '@cassiopeia/cql'

/** The memory that a zone takes beside the characters of its strings. */
const ZONE_BYTES = 96

/** The keys from `lower` to below `upper`, in latin1 and without their CQL partition's prefix. */
export interface KeySpan {
  readonly lower: string
  readonly upper: string
}

/** A zone ends where the next one begins. */
interface Zone {
  readonly lower: string
  rank: Rank
}

/**
 * Divides the keys of one CQL partition into *zones*, and knows for each zone a rank that none of
 * its cells is below (see `cell-rank.ts`). Reads raise these ranks, and writes lower them. Removing
 * cells never makes a rank wrong, so the map need not know of compactions, purges or drops. Pure.
 */
export class ZoneMap {
  bytes: number = ZONE_BYTES
  private zones: Zone[] = [{ lower: '', rank: LOWEST_RANK }]

  constructor(private readonly bytesMax: number) {}

  get isBlank(): boolean {
    return this.zones.length === 1
  }

  /** Returns the first zone that may have ranks below the limit, as far as it lies in the span. */
  firstBelow(limit: Rank, { lower, upper }: KeySpan, isReverse: boolean): KeySpan | undefined {
    if (lower >= upper) return undefined
    const { zones } = this
    const first = this.indexOf(lower)
    const last = firstIndexWhere(zones, (zone) => zone.lower >= upper) - 1
    for (let i = isReverse ? last : first; i >= first && i <= last; i += isReverse ? -1 : 1) {
      if (zones[i]!.rank >= limit) continue
      return {
        lower: i === first ? lower : zones[i]!.lower,
        upper: i === last ? upper : zones[i + 1]!.lower,
      }
    }
    return undefined
  }

  isZone({ lower, upper }: KeySpan): boolean {
    const index = this.indexOf(lower)
    return this.zones[index]!.lower === lower && this.zones[index + 1]?.lower === upper
  }

  onWritten(key: string, rank: Rank): void {
    const zone = this.zones[this.indexOf(key)]!
    if (rank >= zone.rank) return
    this.bytes += rank.length - zone.rank.length
    zone.rank = rank
  }

  /**
   * Makes a span one zone. If the map gets too large, it joins zones that the present read skips.
   * @param rank The lowest rank of the cells that the span has now.
   * @param limit The limit of the present read.
   */
  set({ lower, upper }: KeySpan, rank: Rank, limit: Rank): void {
    const { zones } = this
    const first = firstIndexWhere(zones, (zone) => zone.lower >= lower)
    const last = this.indexOf(upper)
    const added = [
      { lower, rank },
      { lower: upper, rank: zones[last]!.rank },
    ]
    this.bytes += bytesOf(added) - bytesOf(zones.splice(first, last + 1 - first, ...added))
    if (this.bytes <= this.bytesMax) return
    this.joinPairs((a, b) => a.rank < limit === b.rank < limit)
    // Where skipped and wanted zones alternate, joining them costs the next read some skips.
    if (this.bytes > (this.bytesMax * 3) / 4) this.joinPairs(() => true)
  }

  private joinPairs(mayJoin: (a: Zone, b: Zone) => boolean): void {
    const { zones } = this
    this.zones = []
    for (let i = 0; i < zones.length; i += 1) {
      const [zone, next] = [zones[i]!, zones[i + 1]]
      this.zones.push(zone)
      if (next === undefined || !mayJoin(zone, next)) continue
      if (next.rank < zone.rank) zone.rank = next.rank
      i += 1
    }
    this.bytes = bytesOf(this.zones)
  }

  private indexOf(key: string): number {
    return firstIndexWhere(this.zones, (zone) => zone.lower > key) - 1
  }
}

function bytesOf(zones: readonly Zone[]): number {
  return zones.reduce((sum, { lower, rank }) => sum + ZONE_BYTES + lower.length + rank.length, 0)
}
