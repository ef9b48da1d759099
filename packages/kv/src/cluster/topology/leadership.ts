import type { ClusterView, Row } from './cluster-view'
import { partitionsFrom } from './keyspace-blocks'

/** A partition whose repair this node leads at the moment. */
export interface LedPartition {
  readonly partition: number
  /** The seats (member numbers) of the other live replicas. */
  readonly others: readonly number[]
  /** Addresses of replicas that are not live. Without them repair cannot prove consistency. */
  readonly absent: readonly string[]
}

/**
 * Finds the partitions whose repair this node leads. The leader is the first live replica in the
 * order of `Row.holders`. Two nodes that consider each other dead may both lead a partition for a
 * while. That costs work, but does no harm. Moving partitions have no leader, because repair cannot
 * prove that all their replicas have a tombstone. `led` and `held` cover the default keyspace; for
 * other keyspaces, use `among`.
 */
export class Leadership {
  private known: readonly LedPartition[] = []
  private liveThen: readonly boolean[] = []

  constructor(readonly view: ClusterView) {}

  /** The partitions of which this node is a replica, whether or not it leads their repair. */
  get held(): readonly LedPartition[] {
    return this.among(this.blockAt(0), true)
  }

  /**
   * Returns the given partitions that this node leads now.
   * @param leadsAll Include every partition of which this node is a replica.
   */
  among(partitions: readonly number[], leadsAll = false): LedPartition[] {
    return ledBy(this.view, partitions, liveSeats(this.view), leadsAll)
  }

  /** The partitions of the keyspace with this number. */
  blockAt(number: number): number[] {
    const { partitionCount } = this.view.table
    return partitionsFrom(number * partitionCount, partitionCount)
  }

  /** The partitions that this node leads now. The array is reused until liveness changes. */
  get led(): readonly LedPartition[] {
    const live = liveSeats(this.view)
    const isSame = live.every((isLive, seat) => isLive === this.liveThen[seat])
    if (!isSame || this.liveThen.length === 0) {
      this.liveThen = live
      this.known = ledBy(this.view, this.blockAt(0), live, false)
    }
    return this.known
  }
}

function liveSeats(view: ClusterView): boolean[] {
  return view.map.seats.map((_, seat) => view.isLive(seat))
}

function ledBy(
  view: ClusterView,
  partitions: readonly number[],
  live: readonly boolean[],
  all: boolean,
): LedPartition[] {
  const { ownIndex } = view
  const led: LedPartition[] = []
  // Many partitions share a row (a set of replicas), so the result is cached by row.
  const known = new Map<Row, Omit<LedPartition, 'partition'> | undefined>()
  for (const partition of partitions) {
    const row = view.rowOf(partition)
    if (!known.has(row)) {
      const { holders, move } = row
      const isLed = all
        ? holders.includes(ownIndex)
        : holders.find((seat) => live[seat]) === ownIndex
      known.set(row, isLed && move === undefined ? othersIn(row, view, live) : undefined)
    }
    const seats = known.get(row)
    if (seats !== undefined) led.push({ partition, others: seats.others, absent: seats.absent })
  }
  return led
}

function othersIn(
  { holders }: Row,
  view: ClusterView,
  live: readonly boolean[],
): Omit<LedPartition, 'partition'> {
  const others = holders.filter((seat) => seat !== view.ownIndex)
  return {
    others: others.filter((seat) => live[seat]),
    absent: others.filter((seat) => !live[seat]).map((seat) => view.addressOf(seat)),
  }
}

/** The member that leads a partition: its first live replica, or else its first replica. */
export function leadingMember(view: ClusterView, partition: number): number {
  const { holders } = view.rowOf(partition)
  return holders.find((seat) => view.isLive(seat)) ?? holders[0]!
}
