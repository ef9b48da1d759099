import type { Ports } from '@cassiopeia/env'
import {
  type ClusterMap,
  type Keyspace,
  type KeyspaceBytes,
  keyspaceNumber,
} from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { MemberLoads } from '../../cluster/gossip/member-loads'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { KeyspaceRules } from '../../replication/coordinator/keyspace-rules'
import type { BlockKeeper } from './block-keeper'
import { SizeMeter, type SizeMeterParts } from './size-meter'

/** After measuring sizes, a node rests this many times as long as the measuring took. */
const REST_FACTOR = 20
/** A node measures for about this long when a client lists the sizes of keyspaces. */
const LIST_MS = 300
/** Nodes do not gossip sizes so small that they total at most this fraction of the quota. */
const NEGLECTED_SHARE = 0.001
const ANSWER_MS = 4_000
/** While clients write, other nodes' sizes are fetched this often, unless they are current. */
const REFRESH_MS = 5_000

export interface KeyspaceSizesParts extends Pick<SizeMeterParts, 'store' | 'cutoffs'> {
  readonly keeper: BlockKeeper
  readonly rules: KeyspaceRules
  readonly loads: Pick<MemberLoads, 'of' | 'refresh'>
  readonly calls: PeerCalls
  readonly view: () => ClusterView
  readonly ports: Pick<Ports, 'clock' | 'random'>
}

/**
 * Tracks the sizes of keyspaces. Each node measures its *share*: the partitions that it leads.
 * Keyspaces with a quota are measured whenever they change, and the shares are gossiped. Other
 * keyspaces are measured only when a client lists the sizes.
 */
export class KeyspaceSizes {
  /** This node's shares of the keyspaces with a quota, for its heartbeats. */
  gossiped: KeyspaceBytes = ''
  private readonly meters = new Map<number, SizeMeter>()
  private limited: readonly Keyspace[] = []
  private members = 1
  /** The sums of the gossiped shares, if a request has needed them in this second. */
  private reported: ReadonlyMap<number, number> | undefined
  /** By keyspace id: how many cells had arrived at the last sample. Cleared when `seen` changes. */
  private readonly sampled = new Map<number, number>()
  /** The last view and its live members, which determine the partitions that this node leads. */
  private seen: { readonly view: ClusterView; readonly live: readonly boolean[] } | undefined
  /** No sample is due while `keeper.allArrivals` equals `arrivals`, until the time `untilMs`. */
  private exact: { readonly arrivals: number; readonly untilMs: number } | undefined
  private working: Promise<unknown> | undefined
  private listing: Promise<KeyspaceBytes> | undefined
  private restUntilMs = 0
  private refreshedMs = 0

  constructor(private readonly parts: KeyspaceSizesParts) {
    parts.rules.sizeOf = (id) => {
      this.reported ??= this.sumReported()
      return this.reported.get(id) ?? 0
    }
  }

  setMap({ keyspaces = [], members }: ClusterMap): void {
    this.limited = keyspaces.filter(({ quotaBytes }) => quotaBytes !== undefined)
    this.members = members.length
    this.reported = undefined
    for (const id of this.meters.keys()) if (!this.parts.keeper.isOpen(id)) this.meters.delete(id)
    this.updateGossiped()
  }

  /** Call this once a second. */
  tick(nowMs: number): void {
    if (this.limited.length === 0) return
    const { loads, keeper, ports } = this.parts
    if (this.reported !== undefined && nowMs >= this.refreshedMs + REFRESH_MS) {
      this.refreshedMs = nowMs
      void loads.refresh()
    }
    this.reported = undefined
    if (this.working !== undefined || nowMs < this.restUntilMs) return
    const wallMs = ports.clock.wallMs()
    if (this.hasOtherPartitions()) this.sampled.clear()
    else if (this.exact?.arrivals === keeper.allArrivals && wallMs < this.exact.untilMs) return
    this.sampleDue(wallMs)
  }

  /** Whether the partitions that this node measures may have changed since the last call. */
  private hasOtherPartitions(): boolean {
    const view = this.parts.view()
    const { seen } = this
    const isSame = (isLive: boolean, seat: number) => view.isLive(seat) === isLive
    if (seen?.view === view && seen.live.every(isSame)) return false
    this.seen = { view, live: view.map.seats.map((_, seat) => view.isLive(seat)) }
    return true
  }

  private sampleDue(wallMs: number): void {
    const { keeper } = this.parts
    const due: number[] = []
    let untilMs = Number.POSITIVE_INFINITY
    for (const { id } of this.limited) {
      const arrivals = keeper.arrivals[keyspaceNumber(id)] ?? 0
      const { exactUntilMs } = this.meterOf(id)
      untilMs = Math.min(untilMs, exactUntilMs)
      if (this.sampled.get(id) === arrivals && exactUntilMs > wallMs) continue
      this.sampled.set(id, arrivals)
      due.push(id)
    }
    this.exact = { arrivals: keeper.allArrivals, untilMs }
    if (due.length > 0) void this.work(due)
  }

  /** The sizes of the keyspaces with a quota, by id, from the shares that have arrived. */
  sumReported(): ReadonlyMap<number, number> {
    const view = this.parts.view()
    const sharesOf = (seat: number) =>
      seat === view.ownIndex ? this.gossiped : this.parts.loads.of(view.map.seats[seat]!)?.keyspaces
    return sumOf(view.everyone.filter((seat) => view.isLive(seat)).map(sharesOf))
  }

  private updateGossiped(): void {
    const matters = ({ id, quotaBytes }: Keyspace) =>
      (this.meters.get(id)?.bytes ?? 0) * this.members > quotaBytes! * NEGLECTED_SHARE
    this.gossiped = this.sharesOf(this.limited.filter(matters).map(({ id }) => id))
  }

  /**
   * The size of each keyspace by its id, from the shares of the members that answer. If a member is
   * lost meanwhile, the others take over its partitions, and are asked once more.
   */
  async ofAll(mayRepeat = true): Promise<ReadonlyMap<number, number>> {
    const view = this.parts.view()
    const ask = (seat: number) =>
      seat === view.ownIndex
        ? this.measureShares()
        : this.parts.calls.call(view.peers[seat], 'keyspace-sizes', null, ANSWER_MS)
    const live = view.everyone.filter((seat) => view.isLive(seat))
    const shares = await Promise.all(live.map((seat) => ask(seat).catch(() => undefined)))
    const hasLostMember = live.some((seat) => !view.isLive(seat))
    return hasLostMember && mayRepeat ? this.ofAll(false) : sumOf(shares)
  }

  /** This node's shares of all keyspaces. Calls at the same time share the work. */
  measureShares(): Promise<KeyspaceBytes> {
    this.listing ??= this.list().finally(() => {
      this.listing = undefined
    })
    return this.listing
  }

  private async list(): Promise<KeyspaceBytes> {
    const { clock } = this.parts.ports
    const ids = this.ids()
    const untilMs = clock.monotonicMs() + LIST_MS
    // Repeated listings must not keep a node busy. If much rest is still due, return the old sizes.
    if (this.restUntilMs > untilMs + LIST_MS * REST_FACTOR) return this.sharesOf(ids)
    for (let due = ids, passes = 0; due.length > 0 && passes < REST_FACTOR; passes += 1) {
      while (this.working !== undefined) await this.working
      await this.work(due)
      if (clock.monotonicMs() > untilMs) break
      due = due.filter((id) => this.meters.get(id)?.exactUntilMs === 0)
    }
    return this.sharesOf(ids)
  }

  /** Takes one sample of each keyspace. Never rejects. */
  private work(ids: readonly number[]): Promise<unknown> {
    const { keeper, ports, view } = this.parts
    this.exact = undefined
    const sampleAll = async () => {
      const beganMs = ports.clock.monotonicMs()
      for (const id of ids) {
        if (!keeper.isOpen(id)) continue
        const meter = this.meterOf(id)
        // If a partition is damaged, keep the earlier estimate until it has been rebuilt.
        await meter.sample(view()).catch(() => {})
      }
      this.updateGossiped()
      const restMs = (ports.clock.monotonicMs() - beganMs) * REST_FACTOR
      this.restUntilMs = Math.max(this.restUntilMs, beganMs) + restMs
    }
    this.working = sampleAll().finally(() => {
      this.working = undefined
    })
    return this.working
  }

  private ids(): number[] {
    return [0, ...(this.parts.view().map.keyspaces ?? []).map(({ id }) => id)]
  }

  private meterOf(id: number): SizeMeter {
    const meter = this.meters.get(id) ?? new SizeMeter(id, { ...this.parts, ...this.parts.ports })
    this.meters.set(id, meter)
    return meter
  }

  private sharesOf(ids: readonly number[]): KeyspaceBytes {
    const counted = ids.filter((id) => (this.meters.get(id)?.bytes ?? 0) > 0)
    return counted.map((id) => `${id}=${this.meters.get(id)!.bytes}`).join(' ')
  }
}

/** @param reports `KeyspaceBytes` of nodes. Malformed ones are left out. */
function sumOf(reports: readonly unknown[]): Map<number, number> {
  const sizes = new Map<number, number>()
  for (const report of reports) {
    for (const [, id, bytes] of String(report).matchAll(/(\d+)=(\d+)/g)) {
      sizes.set(Number(id), (sizes.get(Number(id)) ?? 0) + Number(bytes))
    }
  }
  return sizes
}
