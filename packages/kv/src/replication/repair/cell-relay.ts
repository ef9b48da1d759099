import type { Clock } from '@cassiopeia/env'
import {
  CassioError,
  cellKey,
  cellSize,
  isSerial,
  type PackedPage,
  type RepairCells,
  type RepairCopy,
  type RepairPaged,
  type RepairRelay,
  type RepairSend,
  type RepairSent,
  totalLength,
  WHOLE_BYTES_MAX,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { RemoteRate } from '../../base/transport/remote-rate'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { hides } from '../replica/hides'
import type { LocalReplica } from '../replica/local-replica'
import { encodeEnds, PAGE_BYTES_MAX, parsePageParams, readPage } from '../replica/page-reader'
import { isStatementCell, statementEntries } from '../statement-copies/whole-rule'
import {
  type Decide,
  decidedCells,
  isHomeLost,
  isInHome,
  mustCheck,
  raisedAbove,
} from './decided-cells'
import { RELAYS, type RelayPeer } from './relay-calls'
import type { RepairPeer } from './repair-calls'
import { isHeir, maySalvage } from './salvage'
import type { Relays } from './session-plan'

/** A call that would wait longer than this for the rate limit fails, and is retried later. */
const TURN_MS_MAX = 10_000

export interface CellRelayParts {
  readonly store: CellStore
  readonly local: LocalReplica
  /** This node's replicas. They refuse calls that a newer cluster map forbids. */
  readonly own: Pick<RepairPeer, 'fetch' | 'apply'>
  readonly calls: PeerCalls
  readonly rate: RemoteRate
  readonly clock: Clock
  readonly view: () => ClusterView
  /** Returns a function that finds what Paxos has decided for a key. Its time limit starts now. */
  readonly decider: () => Decide
  /** Called with the cells from another datacenter that were new to this node. */
  readonly onRemoteCopy: (cells: readonly Buffer[]) => void
}

/**
 * Copies the cells that repair finds missing between datacenters. The link between datacenters is
 * slow or costly, so each cell crosses it only once:
 *
 * 1. The *leader*, the replica that compares a partition, finds keys that differ. It sends only the
 *    keys to a replica that has their newest cells (`send`).
 * 2. That replica delivers the cells to the *targets*, the replicas that lack them.
 * 3. In each other datacenter only one target gets a message. That target passes the cells on to
 *    the other targets there, and answers when all have them (`relay`).
 *
 * Only the datacenters of a keyspace's *home* run Paxos. Their replicas may hold cells of rounds
 * that will fail, and a replica outside the home could not tell these from committed cells. So it
 * gets only versions that Paxos has *decided* (`decided-cells.ts`).
 *
 * A joining node that finds no replica in its own datacenter fetches pages of cells over the link
 * (`copy`). All traffic on the link stays within the sender's rate limit (`RemoteRate`).
 *
 * A `seat` is a member's index in the cluster map, and a `row` is a partition's replica set.
 *
 * Rejected: the leader fetches and applies the cells, as within one datacenter. A cell would cross
 * once to reach the leader, and once more for each target.
 */
export class CellRelay implements RelayPeer {
  private readonly own: RelayPeer
  private readonly sent: LinkBatches
  private readonly fetched: LinkBatches

  constructor(private readonly parts: CellRelayParts) {
    this.own = RELAYS.current(this, parts.view)
    this.sent = new LinkBatches(parts.rate.bytesPerSecondMax)
    this.fetched = new LinkBatches(parts.rate.bytesPerSecondMax)
  }

  /** Returns the `Relays` through which the comparisons that this node leads copy their cells. */
  relaysIn(view: ClusterView): Relays {
    return {
      siteOf: ({ seat = view.ownIndex }) => view.datacenterOf(seat),
      isInHome: (partition, { seat = view.ownIndex }) => isInHome(view.rowOf(partition), seat),
      isHeir: (partition, { seat = view.ownIndex }) => isHeir(view.rowOf(partition), seat),
      send: ({ seat = view.ownIndex }, targets, call) => {
        const to = targets.map((target) => target.seat ?? view.ownIndex)
        return this.peerAt(view, seat).send({ ...call, to })
      },
    }
  }

  /**
   * Fetches a page of cells from another datacenter, for partitions that this node joins. The
   * caller validates the cells.
   */
  async fetchPage(
    view: ClusterView,
    source: number,
    request: Omit<RepairCopy, 'bytesMax'>,
  ): Promise<PackedPage> {
    const { clock } = this.parts
    const startedMs = clock.monotonicMs()
    let bytes = 0
    try {
      const { bytes: bytesMax, wholeBytesMax } = this.fetched
      const call = { ...request, bytesMax, wholeBytesMax }
      const page = await this.peerAt(view, source).copy(call)
      bytes = page.cells.length
      return page
    } finally {
      this.fetched.note(bytes, clock.monotonicMs() - startedMs)
    }
  }

  /** Delays a page of digests until `RemoteRate` lets it cross the link. */
  async paced(page: RepairPaged): Promise<RepairPaged> {
    await this.takeTurn(totalLength(page.parts.flatMap(({ leaves, entries }) => [leaves, entries])))
    return page
  }

  /** Serves another replica's call; returns undefined if the method is not in `RELAYS`. */
  serve(view: ClusterView, method: string, params: unknown): Promise<unknown> | undefined {
    const holds = (partition: number) =>
      partition >= 0 &&
      partition < view.partitionCount &&
      view.rowOf(partition).targets.includes(view.ownIndex)
    return RELAYS.serve(this, holds, method, params)
  }

  /**
   * Steps 1 and 2: reads the cells of as many keys as fit into a message, and delivers them to the
   * members in `to`. The answer's `looked` counts these keys.
   * @throws CassioError CASSIO_OVERLOADED if a cell is not decided yet. The others are delivered.
   */
  async send({ epoch, partition, keys, to }: RepairSend): Promise<RepairSent> {
    const { store, local, decider } = this.parts
    const view = this.parts.view()
    const row = view.rowOf(partition)
    checkTargets(view, partition, to)
    const { cells: found, looked, isCut } = await this.read({ epoch, partition, keys })
    const cut = isCut === true ? statementEntries(found) : undefined
    const cells = cut === undefined ? found : found.filter((cell) => !isStatementCell(cell, 0))
    const deliver = (seats: readonly number[], given: readonly Buffer[]) =>
      this.deliver(view, { epoch, partition, cells: given, to: seats, isRemote: false })
    const outside = to.filter((seat) => !isInHome(row, seat))
    const inside = to.filter((seat) => isInHome(row, seat))
    await deliver(inside, cells)
    const provenMs = local.cutoffs.provenOf(partition)
    // During a move, locked cells are sent too: a key that is locked nearly all the time must not
    // keep the move from finishing.
    const passesLocks = row.move?.stage === 'joining'
    // A salvage rescues what is left of a damaged partition, so its cells are sent unchecked.
    const isSalvage =
      maySalvage(view, partition) && (await store.damagedPartitions()).includes(partition)
    const checked =
      !isSalvage && mustCheck(view, row, to)
        ? await decidedCells(cells, () => provenMs, decider(), passesLocks)
        : cells
    const decided = checked.filter((cell): cell is Buffer => cell !== undefined)
    await deliver(outside, decided)
    if (!isInHome(row, view.ownIndex)) {
      // This datacenter has left the home, and may hold undecided cells. Replace those here too.
      const near = row.holders.filter((seat) => !view.isRemote(seat) && view.isLive(seat))
      const replaced = decided.filter((cell) => !cells.includes(cell))
      await deliver(near, replaced)
    }
    if (decided.length < cells.length) {
      throw new CassioError('CASSIO_OVERLOADED', 'an atomic operation has not ended yet')
    }
    const bytes = to.length * totalLength(cells)
    return { looked, cells: to.length * cells.length, bytes, ...(cut && { cut }) }
  }

  /** Step 3: delivers cells to replicas in this datacenter, which may include this node. */
  async relay(call: RepairRelay): Promise<void> {
    const view = this.parts.view()
    checkTargets(view, call.partition, call.to)
    if (call.to.some((seat) => view.isRemote(seat))) {
      throw new CassioError('CASSIO_INVALID', 'cells are passed on only within a datacenter')
    }
    await this.deliver(view, call)
  }

  /** Serves `fetchPage`: returns a page of this node's cells, within the rate limit. */
  async copy(call: RepairCopy): Promise<PackedPage> {
    const { store, local, decider } = this.parts
    const request = parsePageParams(call)
    const view = this.parts.view()
    const {
      cells: packed,
      ends,
      until,
    } = await readPage(store, request, { bytesMax: call.bytesMax })
    const cells: Buffer[] = []
    const floorsMs: number[] = []
    const parts: { readonly partition: number; readonly count: number }[] = []
    // `ends` has two 32-bit numbers for each partition: its number, and where its cells end.
    for (let i = 0, at = 0; i < ends.length; i += 8) {
      const partition = ends.readUInt32BE(i)
      const row = view.rowOf(partition)
      const isChecked = mustCheck(view, row, row.targets.slice(row.holders.length))
      const floorMs = isChecked ? local.cutoffs.provenOf(partition) : Number.POSITIVE_INFINITY
      const first = cells.length
      for (const end = ends.readUInt32BE(i + 4); at < end; at += cellSize(packed, at)) {
        cells.push(packed.subarray(at, at + cellSize(packed, at)))
        floorsMs.push(floorMs)
      }
      parts.push({ partition, count: cells.length - first })
    }
    const checked = await decidedCells(cells, (i) => floorsMs[i]!, decider())
    await this.takeTurn(packed.length)
    const isSame = checked.every((cell, i) => cell === cells[i])
    // Cells that must wait for a decision are left out. The next comparison finds them.
    const page = isSame ? { cells: packed, ends } : repack(checked, parts)
    return { ...page, ...(until && { until }) }
  }

  /** Reads this node's cells of the first keys, as many as fit into a message over the link. */
  private read(call: Omit<RepairSend, 'to'>): Promise<RepairCells> {
    const { bytes: bytesMax, wholeBytesMax } = this.sent
    return this.parts.own.fetch({ ...call, bytesMax, wholeBytesMax })
  }

  /** Gives cells to replicas, with one message for each other datacenter. */
  private async deliver(view: ClusterView, call: RepairRelay): Promise<void> {
    if (call.cells.length === 0) return
    const far = new Map<string | undefined, number[]>()
    const deliveries: Promise<void>[] = []
    for (const seat of call.to) {
      const site = view.datacenterOf(seat)
      if (view.isRemote(seat)) far.set(site, [...(far.get(site) ?? []), seat])
      else if (seat === view.ownIndex) deliveries.push(this.store(call))
      else deliveries.push(this.peerAt(view, seat).relay({ ...call, to: [seat] }))
    }
    for (const to of far.values()) deliveries.push(this.cross(view, { ...call, to }))
    await Promise.all(deliveries)
  }

  /**
   * Sends cells to one target in another datacenter. The partition chooses it, to spread the load.
   */
  private async cross(view: ClusterView, call: RepairRelay): Promise<void> {
    const { clock } = this.parts
    const bytes = totalLength(call.cells)
    await this.takeTurn(bytes)
    const gateway = call.to[call.partition % call.to.length]!
    const startedMs = clock.monotonicMs()
    try {
      await this.peerAt(view, gateway).relay({ ...call, isRemote: true })
    } finally {
      this.sent.note(bytes, clock.monotonicMs() - startedMs)
    }
  }

  /**
   * Stores cells on this node. The cells of CQL statements are stored together, and the others one
   * by one, so that one refusal does not hold back the rest.
   */
  private async store({ epoch, partition, cells, isRemote }: RepairRelay): Promise<void> {
    const { own, view, onRemoteCopy } = this.parts
    const taken: Buffer[] = []
    const storeOne = async (cell: Buffer): Promise<void> => {
      try {
        const { applied } = await own.apply({ epoch, partition, cells: [cell] })
        if (applied > 0) taken.push(cell)
      } catch (error) {
        if ((error as CassioError).code !== 'CASSIO_OVERLOADED') throw error
        const [held] = (await own.fetch({ epoch, partition, keys: [cellKey(cell, 0)] })).cells
        const isHidden = held !== undefined && isSerial(cell, 0) && hides(cell, 0, held, 0)
        if (isHidden && isHomeLost(view(), view().rowOf(partition))) {
          // The atomic `cell` would hide the plain write `held`. The home is lost, so no Paxos
          // round can save that write: restamp it here. The next comparison spreads it.
          await own.apply({ epoch, partition, cells: [raisedAbove(held, cell)] })
        }
        throw error
      }
    }
    const together = cells.filter((cell) => isStatementCell(cell, 0))
    if (together.length > 0) await own.apply({ epoch, partition, cells: together })
    const others = cells.filter((cell) => !isStatementCell(cell, 0))
    const ended = await Promise.allSettled(others.map(storeOne))
    if (isRemote && taken.length > 0) onRemoteCopy(taken)
    for (const each of ended) if (each.status === 'rejected') throw each.reason
  }

  /** Waits until the rate limit lets these bytes cross the link: see `TURN_MS_MAX`. */
  private takeTurn(bytes: number): Promise<void> {
    const { rate } = this.parts
    if (rate.waitMs <= TURN_MS_MAX) return rate.take(bytes)
    throw new CassioError('CASSIO_OVERLOADED', 'the link to the other datacenter is busy')
  }

  private peerAt(view: ClusterView, seat: number): RelayPeer {
    return seat === view.ownIndex ? this.own : RELAYS.remote(this.parts.calls, view.peers[seat])
  }
}

/** @throws CassioError CASSIO_INVALID if a member in `to` is not a replica of the partition. */
function checkTargets(view: ClusterView, partition: number, to: readonly number[]): void {
  const { targets } = view.rowOf(partition)
  if (to.every((seat) => targets.includes(seat))) return
  throw new CassioError('CASSIO_INVALID', 'cells are passed on only to replicas')
}

/**
 * Builds a page from the cells that are not undefined.
 * @param parts How many of the cells belong to each partition.
 */
function repack(
  cells: readonly (Buffer | undefined)[],
  parts: readonly { readonly partition: number; readonly count: number }[],
): PackedPage {
  const kept: Buffer[] = []
  const ends: number[] = []
  let [first, bytes] = [0, 0]
  for (const { partition, count } of parts) {
    const own = cells.slice(first, first + count).filter((cell): cell is Buffer => !!cell)
    first += count
    bytes += totalLength(own)
    kept.push(...own)
    if (own.length > 0) ends.push(partition, bytes)
  }
  return { cells: Buffer.concat(kept), ends: encodeEnds(ends) }
}

/** The smallest size of a message, and its size before any has been timed. */
const BYTES_MIN = 4 * 1024
const BYTES_FIRST = 32 * 1024
/** Messages grow if answers take less than `QUICK_MS`, and shrink if more than `SLOW_MS`. */
const QUICK_MS = 500
const SLOW_MS = 1_000
/** A message has at most this share of the bytes allowed per second, so others get turns too. */
const RATE_SHARE = 1 / 8
/** A message of this many times the usual size still arrives before its call times out. */
const WHOLE_FACTOR = 8

/**
 * Adapts the size of the messages that carry cells in moves and between datacenters. Heartbeats and
 * clients' writes wait behind these messages, so the messages must be small on a slow link. On a
 * fast link they must be large, because each costs a round trip. Pure.
 */
export class LinkBatches {
  bytes: number
  private readonly bytesMax: number

  constructor(bytesPerSecondMax: number) {
    const share = Math.floor(bytesPerSecondMax * RATE_SHARE)
    this.bytesMax = Math.max(BYTES_MIN, Math.min(PAGE_BYTES_MAX, share))
    this.bytes = Math.min(BYTES_FIRST, this.bytesMax)
  }

  /** The size up to which a message may grow to keep CQL statements whole. */
  get wholeBytesMax(): number {
    return Math.min(WHOLE_BYTES_MAX, WHOLE_FACTOR * this.bytes)
  }

  /** Call it when a message has been answered, or has failed. */
  note(bytes: number, tookMs: number): void {
    if (tookMs > SLOW_MS) this.bytes = Math.max(BYTES_MIN, this.bytes >>> 1)
    else if (tookMs < QUICK_MS && 2 * bytes >= this.bytes) {
      this.bytes = Math.min(this.bytesMax, Math.ceil(this.bytes * 1.5))
    }
  }
}
