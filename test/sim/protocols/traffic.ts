import { layoutOf } from '../datacenters/layout'
import type { Scene, Workload } from './scene'

const VALUE_BYTES = 32 * 1024
/** With this many, the traffic of an idle cluster adds little. */
const COPIES = 100
/** The maps and the first comparisons have crossed the link after this time. */
const START_MS = 5_000
const LEVELS = ['LOCAL_ONE', 'LOCAL_QUORUM', 'QUORUM', 'EACH_QUORUM', 'ALL'] as const
/** Frames, keys, answers and gossip may add this much to the values. */
const OVERHEAD_MAX = 1.3
/** The last copies have crossed the link after this time. */
const SETTLE_MS = 1_000

/**
 * Clients of all datacenters write large values at all levels. Each value crosses to each other
 * datacenter once, however many replicas are there. These runs have no faults.
 */
export function traffic(scene: Scene): Workload {
  const { cluster } = scene.world
  const counting = Object.keys(layoutOf(scene.plan.sites!).factors)
  /** The bytes that have to cross: each value, for each datacenter with replicas but its own. */
  let neededBytes = 0
  let beforeBytes = 0
  let working = scene.workers
  return {
    async begin() {
      await scene.sleep(START_MS)
      beforeBytes = cluster.bytesBetween()
    },
    async work(worker) {
      const sdk = await scene.sdk(worker)
      const copies = counting.filter((name) => name !== scene.datacenterOf(worker)).length
      while (copies > 0 && neededBytes < COPIES * VALUE_BYTES) {
        const [key, consistency] = [`traffic:${scene.unique()}`, scene.pick(LEVELS)]
        const value = Buffer.alloc(VALUE_BYTES).map(() => scene.random.below(256))
        const { error } = await scene.attempt(`set ${key} at ${consistency}`, () =>
          sdk.set(key, value, { consistency }),
        )
        if (error !== undefined) scene.wrong('calm', error)
        neededBytes += copies * VALUE_BYTES
      }
      working -= 1
      if (working > 0) return
      await scene.sleep(SETTLE_MS)
      const ratio = (cluster.bytesBetween() - beforeBytes) / neededBytes
      await scene.attempt('bytes over the link for each byte', async () => ratio.toFixed(3))
      if (ratio >= 1 && ratio <= OVERHEAD_MAX) return
      scene.wrong('link-bytes', `${ratio.toFixed(2)} bytes crossed for each that had to`)
    },
    async finish() {},
  }
}
