/**
 * All bugs that the rig must find, see `planted/planted-bug.ts`: `writes`, `reads` and `clocks` are of
 * the way from the client to the replicas, `quorums` of how many of these must agree, `storage` of what a node keeps, `convergence` of hints, repair and purge, `members`
 * of their changes, `atomic` of what a majority decides on, `transactions` of several keys, `files` of files. A new one is an
 * entry in one of these lists; `npm run simulate:sensitivity -- --name '…'` says how soon it is found.
 */

import { ACCESS_BUGS } from './planted/access'
import { ATOMIC_BUGS } from './planted/atomic'
import { AUTOPILOT_BUGS } from './planted/autopilot'
import { BACKUP_BUGS } from './planted/backups'
import { CALL_ORDER_BUGS } from './planted/call-order'
import { CLOCK_BUGS } from './planted/clocks'
import { COLLECTION_BUGS } from './planted/collections'
import { CONTENTION_BUGS } from './planted/contention'
import { CONVERGENCE_BUGS } from './planted/convergence'
import { DAMAGE_BUGS } from './planted/damage'
import { DATACENTER_BUGS } from './planted/datacenters'
import { DIFFERENCE_BUGS } from './planted/differences'
import { FILE_BUGS } from './planted/files'
import { GENERATION_BUGS } from './planted/generations'
import { GOSSIP_BUGS } from './planted/gossip'
import { HOME_BUGS } from './planted/home'
import { INDEX_BUGS } from './planted/indexes'
import { KEYSPACE_BUGS } from './planted/keyspaces'
import { LANE_BUGS } from './planted/lanes'
import { LEASE_BUGS } from './planted/leases'
import { LEVEL_BUGS } from './planted/levels'
import { MEMBER_BUGS } from './planted/members'
import { OVERLOAD_BUGS } from './planted/overload'
import { PARTITION_BUGS } from './planted/partitions'
import type { PlantedBug } from './planted/planted-bug'
import { QUORUM_BUGS } from './planted/quorums'
import { READ_BUGS } from './planted/reads'
import { REDIS_ORDER_BUGS } from './planted/redis-order'
import { ROW_WATCH_BUGS } from './planted/row-watches'
import { SCHEME_BUGS } from './planted/schemes'
import { SERIAL_BUGS } from './planted/serial'
import { STORAGE_BUGS } from './planted/storage'
import { TABLE_COPY_BUGS } from './planted/table-copies'
import { TABLE_FILTER_BUGS } from './planted/table-filters'
import { ISOLATION_BUGS } from './planted/table-isolation'
import { TABLE_SWEEP_BUGS } from './planted/table-sweep'
import { TABLE_BUGS } from './planted/tables'
import { TRANSACTION_BUGS } from './planted/transactions'
import { WATCH_BUGS } from './planted/watches'
import { WRITE_BUGS } from './planted/writes'

export const PLANTED_BUGS: readonly PlantedBug[] = [
  ...CALL_ORDER_BUGS,
  ...WRITE_BUGS,
  ...DAMAGE_BUGS,
  ...READ_BUGS,
  ...PARTITION_BUGS,
  ...QUORUM_BUGS,
  ...CLOCK_BUGS,
  ...STORAGE_BUGS,
  ...CONVERGENCE_BUGS,
  ...MEMBER_BUGS,
  ...SCHEME_BUGS,
  ...ATOMIC_BUGS,
  ...SERIAL_BUGS,
  ...DIFFERENCE_BUGS,
  ...HOME_BUGS,
  ...TRANSACTION_BUGS,
  ...CONTENTION_BUGS,
  ...REDIS_ORDER_BUGS,
  ...COLLECTION_BUGS,
  ...GENERATION_BUGS,
  ...WATCH_BUGS,
  ...FILE_BUGS,
  ...DATACENTER_BUGS,
  ...KEYSPACE_BUGS,
  ...LEASE_BUGS,
  ...ACCESS_BUGS,
  ...BACKUP_BUGS,
  ...LEVEL_BUGS,
  ...GOSSIP_BUGS,
  ...OVERLOAD_BUGS,
  ...TABLE_BUGS,
  ...TABLE_COPY_BUGS,
  ...TABLE_FILTER_BUGS,
  ...TABLE_SWEEP_BUGS,
  ...ISOLATION_BUGS,
  ...INDEX_BUGS,
  ...ROW_WATCH_BUGS,
  ...LANE_BUGS,
  ...AUTOPILOT_BUGS,
]
