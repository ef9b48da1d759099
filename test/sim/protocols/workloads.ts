import { counters } from './counters'
import { outages } from './outages'
import type { Scene, Workload } from './scene'
import { sharedLeases } from './shared-leases'
import { timestamps } from './timestamps'

/** The workloads of `npm run simulate -- --protocols`, by name. Each has keys of its own. */
export const WORKLOADS: Readonly<Record<string, (scene: Scene) => Workload>> = Object.freeze({
  counters,
  leases: sharedLeases,
  outages,
  timestamps,
})
