import {
  announcedLevel,
  type CassioError,
  type ClusterMap,
  ConsistencyLevel,
  FEATURE_LEVEL_MAX,
  featureLevelOf,
  type Hello,
  type MapChange,
  type Welcome,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { ClusterView } from '../../../packages/kv/src/cluster/topology/cluster-view'
import { MapExchange } from '../../../packages/kv/src/cluster/topology/map-exchange'
import { Node } from '../../../packages/kv/src/node/node'
import { ReplicaService } from '../../../packages/kv/src/replication/replica/replica-service'
import { bytesValue } from '../../../packages/server/src/services/leases/lease-store'
import { decodeManifest } from '../../../packages/storage/src/manifest/format'
import { all, replace } from '../planted/planted-bug'
import { FEATURE_PREFIX, type LevelWorld } from './world'

const RECORD_HEADER_BYTES = 16
const WRITE_MS = 1_000

/**
 * The rules of the feature level:
 *
 * - `way-back`: no manifest has a level before every member has announced it.
 * - `manifests-first`: every member has a level on its disk when the voters commit it. A node has
 *   it there before it uses such a map, and before it is sent a feature.
 * - `level-falls`: once a node has used a level, no later map lacks it.
 * - `earlier-admitted`: no node has a connection with a node below its level.
 * - `feature-refused`: a node accepts a feature from others, whatever its own map says.
 * - `blocker-named`: a feature that must wait names the members that it waits for.
 */
export class LevelCheckers {
  /** The keys of features that all their replicas have acknowledged. */
  readonly written: Buffer[] = []
  /** The highest level that any node has used, and the first epoch with it. */
  private used = { level: 0, epoch: 0 }
  private keys = 0

  constructor(private readonly world: LevelWorld) {}

  /** Begins to watch all nodes. @returns a function that ends this. */
  watch(): () => void {
    return all(
      before(MapExchange, 'onDecided', (_, map, change) => this.onDecided(map, change)),
      before(Node, 'onView', (node, view) => this.onView(node, view)),
      before(Node, 'onPeerFound', (node, _, welcome) => this.onConnected(node, welcome)),
      before(Node, 'adopt', (node, _, hello: Hello) => {
        if (hello.role === 'peer') this.onConnected(node, hello)
      }),
      before(ReplicaService, 'onWriteRequest', (replica, _, buffer, from, to) => {
        if (buffer.subarray(from, to).includes(FEATURE_PREFIX)) this.onFeature(replica)
      }),
    )
  }

  /** Call it while a founder has never run the later program. */
  checkHeldBack(earlier: number): void {
    const { world } = this
    const address = world.cluster.contactPoints[earlier]!
    for (const index of world.nodes) {
      if (this.storedLevel(index) <= world.earlier.featureLevelMax) continue
      world.violate('way-back', `node ${index} has the later level`)
    }
    for (const index of world.running) {
      try {
        world.cluster.node(index).context.features.require(FEATURE_LEVEL_MAX, 'the feature')
      } catch (error) {
        if ((error as CassioError).message.includes(address)) continue
      }
      world.violate('blocker-named', `node ${index} does not name ${address}`)
    }
  }

  /** Each node that may use the feature writes one of its keys to all replicas. */
  useFeature(): void {
    const { world } = this
    for (const index of world.running) {
      const node = world.cluster.node(index)
      if (!node.context.features.has(FEATURE_LEVEL_MAX)) continue
      this.keys += 1
      const key = Buffer.from(`${FEATURE_PREFIX}${this.keys}`)
      const deadlineMs = node.nowMs() + WRITE_MS
      node.context.keyService.write(key, bytesValue(key), ConsistencyLevel.ALL, deadlineMs).then(
        () => this.written.push(key),
        ({ causes = [] }: CassioError) => {
          const refusal = causes.find(({ code }) => code === 'CASSIO_INVALID')
          if (refusal !== undefined) world.violate('feature-refused', `by ${refusal.node}`)
        },
      )
    }
  }

  private onDecided(map: ClusterMap, change: MapChange | undefined): void {
    const { world } = this
    const level = featureLevelOf(map)
    // A map of `recover` has no change, and may have the epoch of one that is lost.
    const isRecovered = change === undefined && map.removed.length > world.latest.removed.length
    if (map.epoch <= world.latest.epoch && !isRecovered) return
    const hasRisen = level > featureLevelOf(world.latest)
    world.latest = map
    if (isRecovered) world.seen.add(`recovered at level ${level}`)
    if (level < this.used.level) world.violate('level-falls', `to ${level} at epoch ${map.epoch}`)
    if (!hasRisen) return
    for (const member of map.members) {
      if (this.storedLevel(world.indexOf(member)) >= level) continue
      world.violate(
        'manifests-first',
        `epoch ${map.epoch} has a level that ${member.address} lacks`,
      )
    }
    world.reach('decided')
  }

  private onView(node: Node, { map }: ClusterView): void {
    const { world } = this
    const level = featureLevelOf(map)
    if (this.storedLevel(world.indexOf(node)) < level) {
      world.violate('manifests-first', `${node.address} uses a level that its manifest lacks`)
    }
    if (level > this.used.level) this.used = { level, epoch: map.epoch }
    else if (level < this.used.level && map.epoch >= this.used.epoch) {
      world.violate('level-falls', `${node.address} has level ${level} at epoch ${map.epoch}`)
    }
  }

  private onConnected(node: Node, other: Hello | Welcome): void {
    if (announcedLevel(other) >= node.featureLevel) return
    this.world.violate('earlier-admitted', `${other.address} by ${node.address}`)
  }

  private onFeature({ view, store }: { view?: ClusterView; store: CellStore }): void {
    // A node without a map stores nothing.
    if (view === undefined) return
    if (featureLevelOf(view.map) < FEATURE_LEVEL_MAX) this.world.seen.add('feature before map')
    if (store.featureLevel >= FEATURE_LEVEL_MAX) return
    const address = view.addressOf(view.ownIndex)
    this.world.violate('manifests-first', `${address} gets a feature that its manifest lacks`)
  }

  private storedLevel(index: number): number {
    const record = this.world.cluster.machine(index).disk.peek('/data/MANIFEST')
    return featureLevelOf(decodeManifest(record.subarray(RECORD_HEADER_BYTES)))
  }
}

/** Calls `see` with the object and the arguments before each call of a method. */
function before(
  on: { readonly prototype: object },
  name: string,
  // biome-ignore lint/suspicious/noExplicitAny: whatever the method takes
  see: (self: any, ...given: any[]) => void,
): () => void {
  return replace(
    on,
    name,
    (method) =>
      function (this: object, ...given) {
        see(this, ...given)
        return method.apply(this, given)
      },
  )
}
