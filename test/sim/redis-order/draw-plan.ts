import { KeyedRandom } from '@cassiopeia/env'
import type { PlannedFault } from '../faults'
import type { Plan } from '../plan'
import { forWorkloads, LEFT_OUT, SMALL_COLLECTION_BYTES } from '../protocols/draw-protocols'

export const REDIS_ORDER_WORKLOAD = 'redis-order'
/** The limit is low, so that values which exceed it are cheap to simulate. */
export const VALUE_BYTES_MAX = 2_048

const CALM_SHARE = 0.25
/** The share of runs whose only fault is that nodes crash, one at a time. */
const CRASHES_SHARE = 0.3
const CALM_MS = 5_000
const CRASHES = { count: 6, everyMs: 1_500, forMs: 300 }
/** A node serves again within this time after its start. */
const RECOVERY_MS = 1_000

/** The plan's cluster under Redis clients: calm, with single crashes, or with the plan's faults. */
export function withRedisOrder(base: Plan): Plan {
  const random = new KeyedRandom(base.seed, 'plan:redis-order')
  const draw = random.unit()
  const keepsFaults = base.mood === 'members' || draw >= CALM_SHARE + CRASHES_SHARE
  const kept = forWorkloads(base, (kind) => keepsFaults && !LEFT_OUT.includes(kind))
  // The promises are those of the latest feature level.
  const { staysDead, earlierFounder: _, ...rest } = kept
  const workers = 2 + random.below(3)
  const smallCollectionBytesMax = random.below(2) * SMALL_COLLECTION_BYTES
  const plan: Plan = {
    ...rest,
    node: {
      ...rest.node,
      valueBytesMax: VALUE_BYTES_MAX,
      ...(random.chance(0.4) && { smallCollectionBytesMax }),
    },
    keys: rest.keys.slice(0, 1),
    operations: rest.operations.map(() => []),
    workloads: { names: [REDIS_ORDER_WORKLOAD], workers, pauseMs: random.below(4) },
  }
  if (keepsFaults) return { ...plan, ...(staysDead !== undefined && { staysDead }) }
  const quiet = { ...plan, buggify: false, client: { ...plan.client, timeoutMs: 5_000 } }
  if (draw < CALM_SHARE || plan.nodes < 3) return { ...quiet, mood: 'calm', chaosMs: CALM_MS }
  const { count, everyMs, forMs } = CRASHES
  const faults = Array.from({ length: count }, (_, i): PlannedFault => {
    const node = random.below(plan.nodes)
    return { kind: 'kill', atMs: (i + 0.5) * everyMs, forMs, action: { type: 'kill', node } }
  })
  return { ...quiet, mood: 'single', kinds: ['kill'], faults, chaosMs: count * everyMs }
}

/** Whether a node that stays up always reaches a majority of each key's replicas in time. */
export function keepsMajority({ mood, nodes, buggify, faults }: Plan): boolean {
  if (mood === 'calm') return true
  if (mood === 'members' || nodes < 3 || buggify) return false
  return faults.every(({ action, atMs, forMs }, i) => {
    const nextMs = faults[i + 1]?.atMs ?? Number.POSITIVE_INFINITY
    return action.type === 'kill' && atMs + forMs + RECOVERY_MS <= nextMs
  })
}
