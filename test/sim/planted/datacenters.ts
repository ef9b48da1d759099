import { DatacenterRouting } from '../../../packages/client/src/datacenters/datacenter-routing'
import { SimDisk } from '../../../packages/env/src/sim/sim-disk'
import { ClusterView, type Row } from '../../../packages/kv/src/cluster/topology/cluster-view'
import { RemoteWrites } from '../../../packages/kv/src/replication/coordinator/remote-writes'
import { ConsistencyLevel, type RowQuorum, rowQuorum } from '../../../packages/protocol/src'
import { layoutOf } from '../datacenters/layout'
import type { Plan } from '../plan'
import { withoutRule } from './home'
import { type ClusterBug, LOST, type PlantedBug, replace } from './planted-bug'

const ROUTING = ['packages/client/test/datacenters/datacenter-routing']
const MISSED = [...LOST, 'session-reads', 'stamps-rise', 'monotonic-writes']

const isMixed = ({ operations }: Plan) => operations.flat().some(({ condition }) => condition)
const isMostlyLocal = ({ operations }: Plan) =>
  operations.flat().filter(({ level }) => level === 'LOCAL_QUORUM').length >
  operations.flat().length * 0.6
const homeOf = ({ sites }: Plan) => layoutOf(sites!).home
const hasOutside = (plan: Plan) =>
  Object.keys(layoutOf(plan.sites!).factors).length > homeOf(plan).length

/** Gives every row with a scheme another quorum for LOCAL_QUORUM. */
function withLocalQuorum(make: (row: Row) => RowQuorum): () => void {
  return replace(
    ClusterView,
    'findRow',
    (findRow) =>
      function (this: ClusterView, partition: number) {
        const row: Row = findRow.call(this, partition)
        if (row.scheme !== undefined) row.quorums[ConsistencyLevel.LOCAL_QUORUM] ??= make(row)
        return row
      },
  )
}

/** Tests find these too (`home`). Here they show that the checkers of mixed calls would. */
function seenByClients(rule: 1 | 2 | 3): ClusterBug {
  return {
    name: `plain and atomic calls from outside the home go without rule ${rule}`,
    hasDatacenters: true,
    needs: rule === 2 ? [] : ['siteCut'],
    fits: (plan) => isMixed(plan) && hasOutside(plan) && isMostlyLocal(plan),
    seedsMax: 60,
    rules: MISSED,
    plant: withoutRule[rule],
  }
}

/** Bugs in the levels of a cluster with datacenters. `home` and `schemes` have more. */
export const DATACENTER_BUGS: readonly PlantedBug[] = [
  {
    name: 'LOCAL_QUORUM is met by any two replicas',
    hasDatacenters: true,
    needs: ['siteCut'],
    seedsMax: 40,
    rules: MISSED,
    plant: () =>
      withLocalQuorum((row) => rowQuorum(row, row.targets, ConsistencyLevel.TWO, row.sites)),
  },
  {
    name: 'LOCAL_QUORUM stays local in a home of several datacenters',
    hasDatacenters: true,
    needs: [],
    fits: (plan) => homeOf(plan).length > 1,
    seedsMax: 20,
    rules: MISSED,
    plant: () =>
      withLocalQuorum((row) => {
        const scheme = row.scheme!.map((part) => ({
          ...part,
          isHome: part.isHome && part.datacenter !== row.sites!.own,
        }))
        return rowQuorum({ ...row, scheme }, row.targets, ConsistencyLevel.LOCAL_QUORUM, row.sites)
      }),
  },
  {
    name: 'LOCAL_QUORUM waits for the other datacenters',
    hasDatacenters: true,
    needs: ['siteCut'],
    fits: (plan) => plan.kinds.length === 1 && hasOutside(plan),
    seedsMax: 12,
    rules: ['local-progress'],
    plant: () =>
      withLocalQuorum((row) =>
        rowQuorum(row, row.targets, ConsistencyLevel.EACH_QUORUM, row.sites),
      ),
  },
  seenByClients(1),
  seenByClients(2),
  seenByClients(3),
  {
    name: 'a write crosses the long link for each replica',
    hasDatacenters: true,
    needs: [],
    workload: 'traffic',
    seedsMax: 12,
    rules: ['link-bytes'],
    plant: () =>
      replace(
        RemoteWrites,
        'dispatch',
        (dispatch) =>
          function (this: RemoteWrites, write: unknown, replicas: number) {
            const bits = Array.from({ length: 31 }, (_, replica) => replicas & (1 << replica))
            return bits.every((bit) => bit === 0 || dispatch.call(this, write, bit))
          },
      ),
  },
  {
    // Most hints of a run have expired when its lost datacenter returns.
    rig: 'tests',
    name: 'a lost home returns with the writes in its hints',
    suites: ['test/sim/scenarios/lost-datacenter'],
    plant: () =>
      replace(
        SimDisk,
        'list',
        (list) =>
          async function (this: SimDisk, folder: string) {
            const isErasing =
              folder === '/data/hints' && (await this.list('/data')).includes('left')
            return isErasing ? [] : list.call(this, folder)
          },
      ),
  },
  {
    rig: 'tests',
    name: "a request at a LOCAL level leaves its client's datacenter",
    suites: ROUTING,
    plant: () =>
      replace(
        DatacenterRouting,
        'admit',
        (admit) =>
          function (this: DatacenterRouting, operation: { isLocal: boolean }) {
            const error = admit.call(this, operation)
            operation.isLocal = false
            return error
          },
      ),
  },
  {
    rig: 'tests',
    name: "a write after a failover loses to the client's earlier one",
    suites: ROUTING,
    plant: () => replace(DatacenterRouting, 'stampFloor', () => () => 0),
  },
]
