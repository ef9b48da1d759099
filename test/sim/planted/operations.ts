import { MapRefresher } from '../../../packages/client/src/connection/map-refresher'
import { ClusterView } from '../../../packages/kv/src/cluster/topology/cluster-view'
import type { WorkloadBug } from '../small-workload'
import { around } from './planted-bug'

export const OPERATION_BUGS: readonly WorkloadBug[] = [
  {
    name: 'a member counts as dead if a later one has had its address',
    workload: 'addresses',
    plant: around(
      ClusterView,
      'isLive',
      (view, isLive, seat) => isLive(seat) && !view.isSuperseded(seat),
    ),
  },
  {
    name: 'a repair uses the map that the client happens to have',
    workload: 'repairs',
    plant: around(MapRefresher, 'fetch', async (_, fetch, ...args) =>
      new Error().stack!.includes('repair-run') ? undefined : fetch(...args),
    ),
  },
]
