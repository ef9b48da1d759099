import { type Ports, sleep } from '@cassiopeia/env'
import type { RepairProgress, RepairStatus, VerifiedState } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { Counters } from '../../base/common/counters'
import type { NodeSettings } from '../../base/common/options'
import { usesShortcut } from '../../base/common/shortcuts'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { NodeIdentity } from '../../cluster/topology/node-identity'
import type { LocalReplica } from '../replica/local-replica'
import { AntiEntropy } from './anti-entropy'
import { LocalRepairPeer } from './local-repair-peer'
import { PartitionDigests } from './partition-digests'
import { ProofNotifier } from './proof-notifier'
import type { Participant } from './repair-calls'
import { REPAIR } from './repair-calls'
import { type RepairLimits, repairLimits } from './repair-limits'
import type { RepairState } from './repair-state'

/**
 * The store looks for tombstones to purge once in this time, or in the interval of repair if that
 * is shorter.
 */
const NOTIFY_MS_MAX = 60_000

/** Simulations delay a digest by this, so that clients overwrite keys that others hashed. */
const LATE_DIGEST_MS = 300

export interface RepairServiceParts {
  readonly settings: NodeSettings
  readonly identity: NodeIdentity
  readonly store: CellStore
  readonly local: LocalReplica
  readonly state: RepairState
  readonly stamper: Stamper
  readonly counters: Counters
  readonly calls: PeerCalls
  readonly ports: Ports
  /** The number of client requests in flight. */
  readonly operations: () => number
}

/** Keeps replicas equal: leads comparisons, and takes part in those of other nodes. */
export class RepairService {
  readonly state: RepairState
  readonly limits: RepairLimits
  /** This node's own replicas in the comparisons that it leads. */
  readonly ownSide: Participant
  private readonly own: LocalRepairPeer
  private view: ClusterView | undefined
  private readonly antiEntropy: AntiEntropy
  private readonly notifier: ProofNotifier

  constructor(readonly parts: RepairServiceParts) {
    const { settings, identity, store, local, state, stamper, counters, ports } = parts
    const { clock } = ports
    this.state = state
    state.settled = () => store.settled()
    const limits = repairLimits(ports)
    this.limits = limits
    const keepsRoots = usesShortcut(ports, 'repair.cached-roots')
    const notifyMs = Math.min(settings.repairIntervalMs, NOTIFY_MS_MAX)
    this.notifier = new ProofNotifier(() => store.proofsMoved(), notifyMs, ports.timers)
    this.own = new LocalRepairPeer({
      store,
      local,
      state,
      digests: new PartitionDigests(store, local.cutoffs, {
        buggify: ports.buggify,
        keepsRoots,
        leavesMax: limits.cachedLeaves,
      }),
      limits,
      notifier: this.notifier,
      stamper,
      counters,
      partitionBits: settings.partitionBits,
      generation: identity.generation,
      wallMs: () => clock.wallMs(),
      monotonicMs: () => clock.monotonicMs(),
    })
    const own = REPAIR.current(this.own, () => this.view)
    this.ownSide = { name: settings.advertise, peer: own, sumsUp: true }
    this.antiEntropy = new AntiEntropy({
      options: settings,
      limits,
      state,
      clock,
      timers: ports.timers,
      random: ports.random,
      logger: ports.logger,
      counters,
      own: this.ownSide,
      participant: (view, member) => this.participant(view, member),
      hybridMs: () => stamper.hybridMs,
      operations: parts.operations,
      served: () => {
        const { reads, writes } = parts.store.stats()
        return reads + writes
      },
      storedBytes: () => store.stats().cellBytes,
      buggify: ports.buggify,
    })
  }

  /** Uses this cluster map from now on. */
  setView(view: ClusterView): void {
    this.view = view
    this.antiEntropy.setView(view)
  }

  /** A member's replicas in the comparisons that this node leads. */
  participant(view: ClusterView, member: number): Participant {
    if (member === view.ownIndex) return this.ownSide
    const peer = view.peers[member]
    return {
      name: view.addressOf(member),
      peer: REPAIR.remote(this.parts.calls, peer),
      // Releases that can move promises also know `judgedMs`.
      judgesByCutoff: peer?.movesPromises !== true,
      sumsUp: peer?.sumsUp === true,
    }
  }

  /** See `LocalRepairPeer`. */
  applyAll(partition: number, cells: Buffer): Promise<void> {
    return this.own.applyAll(partition, cells)
  }

  /** Serves another replica's call; returns undefined if the method does not belong to repair. */
  serve(view: ClusterView, method: string, params: unknown): Promise<unknown> | undefined {
    const { table, ownIndex } = view
    const holds = (partition: number) =>
      partition >= 0 &&
      partition < table.partitionCount &&
      view.rowOf(partition).holders.includes(ownIndex)
    if (method === 'repair-begin') this.antiEntropy.checkClock()
    const serve = () => REPAIR.serve(this.own, holds, method, params)
    const { buggify, timers } = this.parts.ports
    const isLate =
      method === 'repair-page' && buggify?.('repair.overwrite-between-digests') === true
    return isLate ? sleep(timers, LATE_DIGEST_MS).then(serve) : serve()
  }

  /** Serves a client's `repair`. */
  command(params: unknown): RepairProgress {
    return this.antiEntropy.command(params)
  }

  /** Records that some replica of the partition lacks data. */
  markDirty(partition: number): void {
    this.antiEntropy.markDirty(partition)
  }

  markAllDirty(): void {
    this.antiEntropy.markAllDirty()
  }

  status(): RepairStatus {
    return this.antiEntropy.status()
  }

  /** See `RepairStatus.unverifiedMs`. */
  get unverifiedMs(): number {
    return this.antiEntropy.oldestMs()
  }

  provenMs(partition: number): number {
    return this.state.cutoffs.provenOf(partition)
  }

  verifiedState(partition: number): VerifiedState | undefined {
    return this.antiEntropy.verifiedState(partition)
  }

  close(): Promise<void> {
    this.notifier.close()
    return this.antiEntropy.close()
  }
}
