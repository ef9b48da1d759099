import { ConcurrencyLimit } from '@cassiopeia/env'
import {
  checkWritable,
  type LeaseCounts,
  type Login,
  type NodeContext,
  type PeerCalls,
  type SerialService,
} from '@cassiopeia/kv'
import type { LeaseMethod } from '@cassiopeia/protocol'
import { KeySweeper, SharedSweep, SWEEP_PEERS, type SweepPeer } from './key-sweeper'
import { HeartbeatGroups, LeaseCalls, type SharedParts } from './lease-calls'
import { parseKeyspaceId } from './lease-checks'
import { isAtHome, parseForwarded } from './lease-forwarder'
import { LeaseKeeper } from './lease-keeper'
import { LeaseLimit } from './lease-limit'
import { IN_USE_KEY } from './lease-record'
import { LeaseStore } from './lease-store'

/** At most this many keys are written at a time, by all calls together. */
const WRITES_AT_A_TIME = 256

/** The leases of one keyspace. */
interface KeyspaceLeases {
  readonly store: LeaseStore
  readonly limit: LeaseLimit
  readonly calls: LeaseCalls
  /** Only set on nodes in the keyspace's home datacenters. */
  keeper?: LeaseKeeper | undefined
}

/**
 * Leases on one node. A lease is a set of keys that live as long as their holder sends heartbeats.
 * This service is loaded when it is first needed (`lease-loader.ts`).
 *
 * - `LeaseCalls` serves clients, and checks their permissions (`lease-checks.ts`);
 * - `runAtHome` sends their calls to the keyspace's home datacenters;
 * - `LeaseKeeper` ends the leases of silent holders, by the rules of `LeaseExpiry`;
 * - `KeySweeper` deletes the keys of ended leases, by the rules in `FenceRules`;
 * - `LeaseLimit` bounds the number of leases;
 * - `LeaseStore` reads and changes the hidden keys (`lease-record.ts`).
 *
 * A lease lies in one keyspace with all its keys, so it needs no replica outside that keyspace's
 * home. Each keyspace therefore elects its own keepers.
 */
export class LeaseService {
  private readonly shared: SharedParts
  /** By keyspace id. */
  private readonly keyspaces = new Map<number, KeyspaceLeases>()
  /** How many leases were ended by keepers that are now closed. */
  private endedBefore = 0

  constructor(
    private readonly node: NodeContext,
    private readonly serial: SerialService,
    peerCalls: PeerCalls,
    private readonly nodeId: string,
  ) {
    const { timers } = node.transport
    const store = new LeaseStore(node, serial, 0)
    this.shared = {
      sweeper: new KeySweeper(store, new SharedSweep(serial, peerCalls), timers),
      heartbeats: new HeartbeatGroups(timers),
      writes: new ConcurrencyLimit(WRITES_AT_A_TIME),
      counts: { taken: 0, released: 0 },
    }
  }

  hasKeeper(keyspaceId: number): boolean {
    return this.keyspaces.get(keyspaceId)?.keeper !== undefined
  }

  get counts(): LeaseCounts {
    const { keepers, shared } = this
    const led = keepers.flatMap(({ counts }) => counts ?? [])
    const kept = { held: sum(led, 'held'), overdue: sum(led, 'overdue') }
    return {
      ...shared.counts,
      silent: this.endedBefore + sum(keepers, 'ended'),
      deletedKeys: shared.sweeper.deleted,
      kept: led.length === 0 ? undefined : kept,
    }
  }

  answer(method: LeaseMethod, params: unknown, deadlineMs: number, login: Login): Promise<unknown> {
    return this.withCalls(params, (calls) => calls.answer(method, params, deadlineMs, login))
  }

  /** Serves the call `lease-at-home` of another node. */
  answerForwarded(params: unknown, deadlineMs: number): Promise<unknown> {
    checkWritable(this.node)
    const call = parseForwarded(params)
    return this.withCalls(call.params, (calls) => calls.carryOut(call, deadlineMs))
  }

  /** Serves the call `sweep-keys` of another node. */
  sweep(params: unknown): Promise<unknown> {
    checkWritable(this.node)
    const own: SweepPeer = { sweep: ({ ends }) => this.shared.sweeper.sweepShare(ends) }
    return SWEEP_PEERS.answer(own, 'sweep-keys', params)!
  }

  /** Makes this node a candidate for a keyspace's leading keeper, if it can be one. */
  startKeeper(keyspaceId: number): void {
    const { node, shared, nodeId } = this
    if (node.isStopping || node.settings.readOnly || !this.isServed(keyspaceId)) return
    const leases = this.leasesOf(keyspaceId)
    const { store, limit, keeper } = leases
    if (keeper !== undefined || !this.isAtHome(store)) return
    leases.keeper = new LeaseKeeper(store, shared.sweeper, limit, nodeId, node.transport)
  }

  /** Closes the keepers of keyspaces that were dropped, or whose home has moved away. */
  followMap(): void {
    for (const [id, leases] of this.keyspaces) {
      if (!this.isServed(id)) this.keyspaces.delete(id)
      else if (this.isAtHome(leases.store)) continue
      leases.keeper?.close()
      this.endedBefore += leases.keeper?.ended ?? 0
      leases.keeper = undefined
    }
  }

  close(): void {
    for (const keeper of this.keepers) keeper.close()
  }

  private get keepers(): LeaseKeeper[] {
    return [...this.keyspaces.values()].flatMap(({ keeper }) => keeper ?? [])
  }

  /** @throws CassioError CASSIO_NO_KEYSPACE, and the errors of `work`. */
  private async withCalls(params: unknown, work: (calls: LeaseCalls) => Promise<unknown>) {
    const id = parseKeyspaceId(params)
    const refusal = this.node.keyspaceRules.refusalById(id)
    if (refusal !== undefined) throw refusal
    const { calls } = this.leasesOf(id)
    try {
      return await work(calls)
    } finally {
      if (calls.isInUse) this.startKeeper(id)
    }
  }

  private leasesOf(id: number): KeyspaceLeases {
    const { node, keyspaces } = this
    const known = keyspaces.get(id)
    if (known !== undefined) return known
    const store = new LeaseStore(node, this.serial, id)
    const limit = new LeaseLimit(node, store, () => sum(this.keepers, 'size'))
    const leases = { store, limit, calls: new LeaseCalls(node, store, limit, this.shared) }
    keyspaces.set(id, leases)
    return leases
  }

  private isServed(id: number): boolean {
    return this.node.keyspaceRules.refusalById(id) === undefined
  }

  /** Whether this node is in the keyspace's home. While the home moves, `IN_USE_KEY` decides. */
  private isAtHome(store: LeaseStore): boolean {
    const { view } = this.node
    return !view.hasDatacenters || isAtHome(view, store.whole(IN_USE_KEY))
  }
}

function sum<Field extends string>(items: readonly Record<Field, number>[], field: Field): number {
  return items.reduce((total, item) => total + item[field], 0)
}
