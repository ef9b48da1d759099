import type {
  ClusterView,
  LeaseCounts,
  Login,
  NodeContext,
  PeerCalls,
  SerialService,
} from '@cassiopeia/kv'
import { partitionOfKeyAt } from '@cassiopeia/placement'
import { inKeyspace, isHomeIn, keyHash, type LeaseMethod } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'
import { IN_USE_KEY } from './lease-record'
import type { LeaseService } from './lease-service'

export interface LeaseLoaderParts {
  readonly node: NodeContext
  readonly store: CellStore
  readonly serial: SerialService
  readonly calls: PeerCalls
  readonly nodeId: string
}

/** A keyspace's `IN_USE_KEY`, which marks that the keyspace has had a lease. */
interface Mark {
  readonly keyspaceId: number
  readonly key: Buffer
  readonly hash: number
  readonly partition: number
}

/** How many marks a tick looks up after cells have arrived. Otherwise it looks up only one. */
const MARKS_PER_TICK = 8

/**
 * Loads `LeaseService` when a client calls it, or when this node's store has `IN_USE_KEY`. That key
 * is written before the first lease of a keyspace. So its replicas in the home (the datacenters
 * that run Paxos) start a `LeaseKeeper` even if all nodes have restarted and no lease holder is
 * left, or the home has moved. Until then an idle node does one in-memory lookup a second in all.
 */
export class LeaseLoader implements ReadSink {
  private service: LeaseService | undefined
  private view: ClusterView | undefined
  /** The marks for which this node is a replica in the home. The first is looked up next. */
  private marks: Mark[] = []
  /** How many marks have not been looked for since the cells or the map last changed. */
  private unseen = 0
  private cellsTaken = 0
  private reads = 0

  constructor(private readonly parts: LeaseLoaderParts) {}

  /** Undefined until leases are used. */
  get counts(): LeaseCounts | undefined {
    return this.service?.counts
  }

  answer(method: LeaseMethod, params: unknown, deadlineMs: number, login: Login): Promise<unknown> {
    return this.load().answer(method, params, deadlineMs, login)
  }

  answerForwarded(params: unknown, deadlineMs: number): Promise<unknown> {
    return this.load().answerForwarded(params, deadlineMs)
  }

  sweep(params: unknown): Promise<unknown> {
    return this.load().sweep(params)
  }

  /** Starts keepers for the marks found, and closes obsolete keepers. Call it once a second. */
  tick(): void {
    const { node, store } = this.parts
    const { formedView: view } = node
    if (view === undefined || node.settings.readOnly || node.isStopping) return
    if (view !== this.view) this.follow(view)
    if (this.reads > 0) return
    if (this.cellsTaken !== node.counters.cellsTaken) this.unseen = this.marks.length
    this.cellsTaken = node.counters.cellsTaken
    const due = this.marks.splice(0, this.unseen > 0 ? MARKS_PER_TICK : 1)
    this.unseen = Math.max(0, this.unseen - due.length)
    this.marks.push(...due)
    for (const { keyspaceId, key, hash, partition } of due) {
      if (this.service?.hasKeeper(keyspaceId) === true) continue
      this.reads += 1
      store.read(key, 0, key.length, partition, hash, this, keyspaceId)
    }
  }

  onRead(keyspaceId: number, cell: Buffer | undefined): void {
    this.reads -= 1
    if (cell === undefined) return
    // The store must not be called from its own callback.
    this.parts.node.transport.timers.soon(() => this.load().startKeeper(keyspaceId))
  }

  onReadFailed(): void {
    this.reads -= 1
  }

  close(): void {
    this.service?.close()
  }

  private follow(view: ClusterView): void {
    const turns = this.marks.map(({ keyspaceId }) => keyspaceId)
    const served = (view.map.keyspaces ?? []).filter(({ isDropped }) => isDropped !== true)
    this.view = view
    // Keep the order of the marks, so that frequent changes of the map starve none of them.
    this.marks = [0, ...served.map(({ id }) => id)]
      .flatMap((id) => ownMark(view, id) ?? [])
      .sort((a, b) => turns.indexOf(a.keyspaceId) - turns.indexOf(b.keyspaceId))
    this.unseen = this.marks.length
    this.service?.followMap()
  }

  private load(): LeaseService {
    if (this.service !== undefined) return this.service
    const { LeaseService } = require('./lease-service') as typeof import('./lease-service')
    const { node, serial, calls, nodeId } = this.parts
    this.service = new LeaseService(node, serial, calls, nodeId)
    return this.service
  }
}

/** @returns undefined unless this node is one of the mark's replicas in the home. */
function ownMark(view: ClusterView, keyspaceId: number): Mark | undefined {
  const key = inKeyspace(keyspaceId, IN_USE_KEY)
  const hash = keyHash(key, 0, key.length)
  const partition = partitionOfKeyAt(key, 0, key.length, hash, view.table.partitionBits)
  const { readReplicas, scheme } = view.rowOf(partition)
  const isOwn = readReplicas.includes(view.ownIndex) && isHomeIn(scheme, view.ownDatacenter)
  return isOwn ? { keyspaceId, key, hash, partition } : undefined
}
