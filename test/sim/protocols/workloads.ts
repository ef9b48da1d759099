import { backups } from './backups'
import { bank } from './bank'
import { collections } from './collections'
import { counters } from './counters'
import { followers } from './followers'
import { keyspaces } from './keyspaces'
import { locks } from './locks'
import { messages } from './messages'
import { minorities } from './minorities'
import { neighbours } from './neighbours'
import { outages } from './outages'
import { pipelines } from './pipelines'
import { queues } from './queues'
import type { Scene, Workload } from './scene'
import { sharedLeases } from './shared-leases'
import { streams } from './streams'
import { tables } from './tables'
import { timestamps } from './timestamps'
import { traffic } from './traffic'

/** The workloads of `npm run simulate -- --protocols`, by name. Each has keys of its own. */
export const WORKLOADS: Readonly<Record<string, (scene: Scene) => Workload>> = Object.freeze({
  counters,
  bank,
  pipelines,
  messages,
  queues,
  streams,
  locks,
  followers,
  leases: sharedLeases,
  outages,
  timestamps,
  tables,
  collections,
  backups,
  minorities,
  keyspaces,
  neighbours,
  traffic,
})

/** The workloads that have a run to themselves, also without datacenters. */
export const LONE_WORKLOADS: readonly string[] = ['backups', 'minorities']

/** The workloads that only runs with datacenters have. */
export const DATACENTER_WORKLOADS: readonly string[] = ['keyspaces', 'neighbours', 'traffic']
