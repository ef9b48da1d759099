import { type CassioError, ConsistencyLevel, isLocalLevel } from '@cassiopeia/protocol'
import type { ClusterView } from '../connection/cluster-view'
import type { ConnectionPool, Locality } from '../connection/connection-pool'
import type { PoolNode } from '../connection/pool-node'
import type { Operation } from '../dispatch/operation'
import { chooseNode } from '../dispatch/routing-policy'
import type { ClientSettings } from '../options'
import { FailoverPolicy } from './failover-policy'
import { type GivenLevels, noDatacenterError, settleLevel } from './request-level'

/** Connections to other datacenters stay for this many ticks (seconds) after their last use. */
const KEEP_REMOTE_TICKS = 60
/** For how many ticks after a failover new stamps get a lower bound: twice the max clock skew. */
const FLOOR_TICKS = 10

export type DatacenterSettings = GivenLevels & Pick<ClientSettings, 'datacenter' | 'failover'>

/**
 * Keeps a client's requests in its datacenter. Loaded only if the cluster has datacenters.
 *
 * - A request at a LOCAL consistency level goes only to the current datacenter, even when it is
 *   hedged or repeated. `FailoverPolicy` decides which datacenter is current.
 * - Any other level gives the same guarantee in every datacenter. Such a request leaves the current
 *   datacenter only if no node there can serve it.
 * - Other datacenters are dialled when a request or the policy needs them. Their connections are
 *   closed after a minute without use.
 */
export class DatacenterRouting implements Locality {
  private policy: FailoverPolicy
  private ticks = 0
  private tickedMs = Number.NEGATIVE_INFINITY
  /** The client wants connections to all datacenters until this tick. */
  private farUntil = 0
  /** Maps each targeted node of another datacenter to the tick at which it is no longer wanted. */
  private readonly targets = new Map<PoolNode, number>()
  /** The tick of the last call that was free to go to any datacenter. */
  private movableAt = Number.NEGATIVE_INFINITY
  private floorUntil = 0
  private floorMs = 0
  private floorAtMs = 0

  /** @param onChange Called when `current` has changed. */
  constructor(
    private readonly settings: DatacenterSettings,
    private readonly pool: ConnectionPool,
    private view: ClusterView,
    private readonly onChange: (from: string, to: string) => void,
  ) {
    const { datacenter = view.nodeDatacenter, failover = [] } = settings
    this.policy = new FailoverPolicy([datacenter, ...failover])
  }

  get current(): string {
    return this.policy.current
  }

  /** Whether the cluster map has no member in the current datacenter. A newer map may have some. */
  get isDeserted(): boolean {
    return !this.view.datacenters.includes(this.current)
  }

  /**
   * Applies a new map. Without the option `datacenter`, the client keeps the datacenter that it
   * chose first, as long as that has members.
   */
  install(view: ClusterView): void {
    this.view = view
    if (this.settings.datacenter !== undefined || view.datacenters.includes(this.current)) return
    this.policy = new FailoverPolicy([view.nodeDatacenter])
  }

  wants(node: PoolNode): boolean {
    if (node.datacenter === undefined || this.policy.needs(node.datacenter)) return true
    return this.ticks < this.farUntil || this.targets.has(node)
  }

  reachOut(): void {
    const wasFar = this.ticks < this.farUntil
    this.farUntil = this.ticks + KEEP_REMOTE_TICKS
    if (!wasFar) this.pool.dialWanted()
  }

  tick(nowMs: number): void {
    const { pool, policy, tickedMs } = this
    const before = policy.current
    this.ticks += 1
    this.tickedMs = nowMs
    for (const [node, until] of this.targets) if (until <= this.ticks) this.targets.delete(node)
    const hasAnswered = ({ connection }: PoolNode) => connection!.receivedMs >= tickedMs
    policy.tick((name) => pool.ready.some((node) => node.datacenter === name && hasAnswered(node)))
    if (policy.isSilent && this.ticks - this.movableAt <= 2) this.reachOut()
    if (policy.current === before) return
    this.floorUntil = this.ticks + FLOOR_TICKS
    this.readFloor(nowMs)
    this.onChange(before, policy.current)
  }

  /**
   * Sets `operation.isLocal`: whether the request must stay in the current datacenter.
   * @returns an error if a LOCAL request needs the option `datacenter` and the client lacks it.
   */
  admit(operation: Operation): CassioError | undefined {
    const { view, settings } = this
    const level = settleLevel(operation, view, settings)
    operation.isLocal = isLocalLevel(level)
    if (operation.target !== undefined) this.want(operation.target, operation)
    else if (!operation.isLocal && !operation.isMapCall) this.movableAt = this.ticks
    const lacksDatacenter = settings.datacenter === undefined && view.datacenters.length > 1
    return operation.isLocal && lacksDatacenter ? noDatacenterError(level, view) : undefined
  }

  /** Chooses between `near`, the best node of the current datacenter, and nodes elsewhere. */
  choose(
    operation: Operation,
    near: PoolNode | undefined,
    turn: number,
    nowMs: number,
  ): PoolNode | undefined {
    if (operation.isLocal || near?.isResponsive(nowMs)) return near
    const { pool } = this
    const { level } = operation
    const needsAll = level === ConsistencyLevel.ALL || level === ConsistencyLevel.EACH_QUORUM
    const isCutOff = near === undefined && operation.isShortOfReplicas && !needsAll
    const isDown = pool.near.length === 0 && !pool.isDiallingNear
    const hasWrongClocks = near === undefined && operation.refusal?.code === 'CASSIO_STAMP_AHEAD'
    if (isCutOff || isDown || hasWrongClocks || this.policy.isSilent) this.reachOut()
    const best = chooseNode([], pool.ready, operation, turn, nowMs)
    return best?.isResponsive(nowMs) ? best : (near ?? best)
  }

  /**
   * Returns the floor: a time that new stamps must exceed, or 0 if none is needed. After a switch,
   * the new datacenter's clocks may be behind, and its replicas may lack the client's last writes.
   * The floor is above the stamps of those writes.
   */
  stampFloor(nowMs: number): number {
    if (this.ticks >= this.floorUntil) return 0
    // Raise the floor only when a datacenter other than the current one has acknowledged a write.
    // Raising it for every write would drive the nodes' clocks ahead.
    const hasWritten = ({ datacenter, connection }: PoolNode) =>
      datacenter !== this.current && connection!.wroteMs > this.floorAtMs
    if (this.pool.ready.some(hasWritten)) this.readFloor(nowMs)
    return this.floorMs
  }

  /** Called when a node reports its clock again after this process slept. Recomputes the floor. */
  onReadingRenewed(nowMs: number): void {
    if (this.ticks < this.floorUntil) this.readFloor(nowMs)
  }

  private readFloor(nowMs: number): void {
    this.floorMs = this.pool.stampFloor(nowMs)
    this.floorAtMs = nowMs
  }

  /** Keeps a connection to `target`, except for long polls: watches should move to `current`. */
  private want(target: PoolNode, { isLongPoll }: Operation): void {
    if (isLongPoll || target.datacenter === this.current) return
    const isWanted = this.wants(target)
    this.targets.set(target, this.ticks + KEEP_REMOTE_TICKS)
    if (!isWanted) this.pool.dialWanted()
  }
}
