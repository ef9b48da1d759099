import type { Disk } from '@cassiopeia/env'
import { MapEditor } from '../../../packages/kv/src/cluster/members/map-editor'
import { RackSpread } from '../../../packages/kv/src/cluster/members/rebalance/rack-spread'
import { Authority } from '../../../packages/kv/src/cluster/topology/authority'
import type { ClusterView } from '../../../packages/kv/src/cluster/topology/cluster-view'
import { FoundingGuard } from '../../../packages/kv/src/cluster/topology/founding-guard'
import { Joining } from '../../../packages/kv/src/cluster/topology/joining'
import { MapStore } from '../../../packages/kv/src/cluster/topology/map-store'
import { StartGate } from '../../../packages/kv/src/node/start-gate'
import { Coordinator } from '../../../packages/kv/src/replication/coordinator/coordinator'
import { Operation } from '../../../packages/kv/src/replication/coordinator/operation'
import { WriteCore } from '../../../packages/kv/src/replication/coordinator/write-core'
import { AntiEntropy } from '../../../packages/kv/src/replication/repair/anti-entropy'
import { LocalRepairPeer } from '../../../packages/kv/src/replication/repair/local-repair-peer'
import { RepairSession } from '../../../packages/kv/src/replication/repair/repair-session'
import { RepairState } from '../../../packages/kv/src/replication/repair/repair-state'
import { LocalReplica } from '../../../packages/kv/src/replication/replica/local-replica'
import { StagedCopy } from '../../../packages/kv/src/replication/streaming/staged-copy'
import { ReplicaQuorum, type RowQuorum } from '../../../packages/protocol/src'
import { StoreEngine } from '../../../packages/storage/src/engine/store-engine'
import type { Plan } from '../plan'
import { all, around, LOST, type PlantedBug, replace, replaceGetter } from './planted-bug'

const SALVAGE = ['packages/kv/test/replication/repair/salvage']
const DELETES = ['packages/kv/test/replication/streaming/deletes']

/** The gate looks for some of these bugs, and large plans take half a minute. */
const isSmall = ({ nodes, quietMs, kinds }: Plan) =>
  nodes <= 3 && quietMs === 0 && kinds.length <= 5

/** Bugs in what happens while members change. */
export const MEMBER_BUGS: readonly PlantedBug[] = [
  {
    // Runs allow refusals while nodes restart.
    rig: 'tests',
    name: 'a node that starts refuses Redis and HTTP clients',
    suites: ['test/sim/scenarios/starting-node'],
    plant: () => replaceGetter(StartGate, 'isOpen', () => () => true),
  },
  {
    // Runs in which members change lose one node at a time, so they keep a founder.
    rig: 'tests',
    name: 'empty founders do not listen for a cluster that exists',
    suites: ['test/sim/scenarios/lost-founders'],
    tests: 'never a second cluster',
    seedsFactor: 1,
    plant: () => replaceGetter(FoundingGuard, 'mayFound', () => () => true),
  },
  {
    rig: 'tests',
    name: 'an empty founder that has seen a cluster founds another one later',
    suites: ['test/sim/scenarios/lost-volumes'],
    tests: 'three founders of five',
    seedsFactor: 1,
    plant: () => replace(FoundingGuard, 'forbid', () => () => {}),
  },
  {
    rig: 'tests',
    name: 'a removed node deletes its data while the cluster rebuilds it',
    suites: ['test/sim/scenarios/rejoin'],
    tests: 'removed as dead',
    seedsFactor: 1,
    plant: () =>
      replace(
        Joining,
        'progress',
        (original) =>
          async function (this: Joining) {
            return { ...((await original.call(this)) as object), move: null }
          },
      ),
  },
  {
    name: 'a move takes its leaver from any rack',
    needs: ['factor'],
    seedsMax: 40,
    rules: ['racks'],
    plant: () =>
      all(
        replace(RackSpread, 'allows', () => () => true),
        replace(RackSpread, 'crowding', () => () => 0),
      ),
  },
  {
    name: 'a cluster map is used before it is durable',
    needs: ['drain', 'powerCut'],
    fits: isSmall,
    seedsMax: 10,
    rules: ['epochs-rise', 'versions-rise', 'restart', 'fatal'],
    plant: () =>
      replace(
        MapStore,
        'write',
        withoutSync((own) => own as { disk: Disk }),
      ),
  },
  {
    name: 'a vote on members is not synced',
    needs: ['drain', 'powerCut'],
    seedsMax: 30,
    rules: ['one-map', 'epochs-rise', 'versions-rise', 'restart', 'fatal'],
    plant: () =>
      replace(
        Authority,
        'write',
        withoutSync((own) => (own as { ports: { disk: Disk } }).ports),
      ),
  },
  {
    // Seeds show it too seldom: what it has acknowledged is compared before the others go without it.
    rig: 'tests',
    name: 'a newcomer counts for writes while it still copies',
    suites: ['packages/kv/test/replication/streaming/mover'],
    tests: 'does not stand in',
    plant: () =>
      replace(
        WriteCore,
        'begin',
        (begin) =>
          function (this: WriteCore, replicas: number, quorum: RowQuorum, ...rest: unknown[]) {
            const { required } = quorum.present
            const all = new ReplicaQuorum([{ replicas: 2 ** replicas - 1, required }])
            begin.call(this, replicas, { ...quorum, present: all, joint: all }, ...rest)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'the answer of a newcomer’s own disk counts for a holder',
    suites: ['packages/kv/test/replication/streaming/mover'],
    tests: 'does not stand in',
    plant: () => replaceGetter(Operation, 'ownReplica', () => () => 0),
  },
  {
    rig: 'tests',
    name: 'requests go on by replicas that are none any more',
    suites: ['test/sim/scenarios/former-replica'],
    plant: () =>
      replace(
        Coordinator,
        'setView',
        () =>
          function (this: { shared: { view: unknown } }, view: unknown) {
            this.shared.view = view
          },
      ),
  },
  {
    // The comparison after the copy finds these cells, so only the cost of a move shows it.
    rig: 'tests',
    name: 'a newcomer discards its staged cells',
    suites: ['packages/kv/test/replication/streaming/staged-copy'],
    tests: 'a large copy',
    plant: () => replace(StagedCopy, 'write', () => async () => {}),
  },
  {
    // Runs lose no cell unnoticed.
    rig: 'tests',
    name: 'the comparison of a move leaves out the proven cells',
    suites: ['packages/kv/test/replication/streaming/proven-cells'],
    tests: 'unnoticed',
    plant: around(RepairSession, 'copyByKeys', async (session, copy, works) =>
      copy(await session.begin(works)),
    ),
  },
  {
    rig: 'tests',
    name: 'a newcomer takes no repair cutoff over',
    suites: DELETES,
    tests: 'comes late',
    plant: () =>
      replace(
        RepairState,
        'join',
        (join) =>
          function (this: RepairState, partition: number) {
            join.call(this, partition, 0)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'partitions are proven while they move',
    suites: DELETES,
    tests: 'misses a delete',
    plant: () =>
      replace(
        AntiEntropy,
        'setView',
        (setView) =>
          function (this: AntiEntropy, view: ClusterView) {
            const rowOf = (partition: number) => ({ ...view.rowOf(partition), move: undefined })
            setView.call(this, Object.create(view, { rowOf: { value: rowOf } }))
          },
      ),
  },
  {
    // In clusters hardly anything is missing after the copy.
    rig: 'tests',
    name: 'partitions that move are taken for equal',
    suites: ['test/linearizable/worlds'],
    tests: 'replaced',
    seedsFactor: 4,
    plant: () => replace(RepairSession, 'copyByKeys', () => async () => {}),
  },
  {
    // Seeds show these two too seldom: the replicas must be lost in the middle of a round.
    rig: 'tests',
    name: 'the recovery of a lost home waits for a round to lift a promise',
    suites: ['packages/kv/test/replication/streaming/no-majority'],
    tests: 'most of the home',
    seedsFactor: 1,
    plant: () => withStranded(false),
  },
  {
    rig: 'tests',
    name: 'copies pass a promise although rounds can end',
    suites: ['packages/kv/test/replication/streaming/late-rounds'],
    seedsFactor: 1,
    plant: () => withStranded(true),
  },
  {
    name: 'what a node held of a partition stays when it leaves and joins',
    needs: ['drain'],
    fits: isSmall,
    seedsMax: 10,
    rules: ['stray-cells', ...LOST],
    plant: () => replace(StoreEngine, 'drop', () => () => Promise.resolve()),
  },
  {
    rig: 'tests',
    name: 'a newcomer learns what is proven before it has everything',
    suites: DELETES,
    tests: 'nothing was copied',
    plant: () =>
      replace(
        RepairState,
        'join',
        (join) =>
          function (this: RepairState, partition: number, repairCutoffMs: number) {
            join.call(this, partition, repairCutoffMs)
            this.cutoffs.prove(partition, repairCutoffMs)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a salvage leaves out the keys that a damaged table may have overwritten',
    suites: SALVAGE,
    tests: 'outside the home',
    plant: () =>
      replace(
        LocalRepairPeer,
        'readOrSalvage',
        () =>
          function (this: { read(...args: unknown[]): Promise<unknown> }, ...args: unknown[]) {
            return this.read(...args).catch(() => undefined)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a salvage compares proven cells too',
    suites: SALVAGE,
    tests: 'outside the home',
    plant: () =>
      replace(
        RepairSession,
        'copyByPages',
        (copy) =>
          function (this: RepairSession, works: { isFull: boolean }[]) {
            for (const work of works) work.isFull = true
            return copy.call(this, works)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a keyspace is created although old keys may spell its id',
    suites: ['packages/kv/test/node/reserved-keys'],
    tests: 'no keyspace is created',
    plant: () => replace(MapEditor, 'checked', () => (_map: unknown, change: unknown) => change),
  },
]

/** Lets all partitions count as stranded, or none. */
function withStranded(isStranded: boolean): () => void {
  return replace(
    LocalReplica,
    'checkKey',
    (take) =>
      function (this: LocalReplica, ...args: unknown[]) {
        this.isStranded = () => isStranded
        return take.apply(this, args)
      },
  )
}

/** Lets a method write by a disk that confirms what it has not synced. */
function withoutSync(holderOf: (own: object) => { disk: Disk }) {
  return (write: (...args: unknown[]) => Promise<void>) =>
    async function (this: object, ...args: unknown[]) {
      const holder = holderOf(this)
      const { disk } = holder
      holder.disk = lying(disk)
      try {
        await write.apply(this, args)
      } finally {
        holder.disk = disk
      }
    }
}

function lying(disk: Disk): Disk {
  const open: Disk['open'] = async (path, mode) => {
    const file = await disk.open(path, mode)
    file.sync = () => Promise.resolve()
    return file
  }
  const syncDirectory = () => Promise.resolve()
  return Object.create(disk, { open: { value: open }, syncDirectory: { value: syncDirectory } })
}
