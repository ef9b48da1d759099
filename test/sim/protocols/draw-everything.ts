import { KeyedRandom } from '@cassiopeia/env'
import { withAtomicCalls } from '../atomic/draw-atomic'
import type { Plan, PlannedOperation } from '../plan'
import { withTransactions } from '../transactions/draw-transactions'
import { forWorkloads, LEFT_OUT, SMALL_COLLECTION_BYTES } from './draw-protocols'
import { DATACENTER_WORKLOADS, WORKLOADS } from './workloads'

/** Few workers and long pauses keep a run affordable. */
const WORKERS = 2
const PAUSE_MS = [400, 800] as const
/** Backups need proofs. More frequent repair would be most of a run's cost. */
const REPAIR = { antiEntropy: true, repairIntervalMs: 12_000 }
const KEYS_MAX = 6
/** The least mean pause of a client between two of its planned calls. */
const WAIT_MS = 300

/**
 * The plan's cluster, faults and changes under all workloads at once. Its clients take turns
 * between their plain calls, atomic ones and transactions.
 */
export function withEverything(plan: Plan): Plan {
  const random = new KeyedRandom(plan.seed, 'plan:everything')
  const hasSchemes = plan.sites !== undefined && !plan.sites.hasNoScheme
  // The traffic between datacenters can only be measured alone, and `minorities` cuts links.
  const names = Object.keys(WORKLOADS).filter(
    (name) =>
      name !== 'traffic' &&
      name !== 'minorities' &&
      (hasSchemes || !DATACENTER_WORKLOADS.includes(name)),
  )
  const keys = plan.keys.slice(0, KEYS_MAX)
  const plain = plan.operations.map((calls) => calls.filter(({ key }) => keys.includes(key)))
  const kinds = [plain, withAtomicCalls(plan).operations, withTransactions(plan).operations]
  const operations = plain.map((_, client) =>
    inTurns(kinds.map((kind) => kind[client] ?? [])).map((call) => {
      return { ...call, waitMs: Math.max(call.waitMs, random.below(2 * WAIT_MS)) }
    }),
  )
  const base = forWorkloads(plan, (kind) => !LEFT_OUT.includes(kind))
  const smallCollectionBytesMax = random.below(2) * SMALL_COLLECTION_BYTES
  return {
    ...base,
    node: { ...base.node, ...REPAIR, smallCollectionBytesMax },
    keys,
    operations,
    workloads: { names, workers: WORKERS, pauseMs: Math.round(random.between(...PAUSE_MS)) },
  }
}

function inTurns(lists: readonly (readonly PlannedOperation[])[]): PlannedOperation[] {
  const length = Math.max(...lists.map((calls) => calls.length))
  return Array.from({ length }, (_, turn) => lists.flatMap((calls) => calls[turn] ?? [])).flat()
}
