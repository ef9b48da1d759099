import { REPLAYS_MAX } from '../../../packages/kv/src/replication/coordinator/hinted-writes'
import { LINGERING_MAX } from '../../../packages/kv/src/replication/coordinator/mutation-coordinator'
import { SWEEPS_AT_A_TIME } from '../../../packages/server/src/services/leases/lease-keeper'
import { CHANGE_MUTATIONS_MAX } from '../../../packages/tables/src/sweep/change-writer'
import { STEP_PARTITIONS } from '../../../packages/tables/src/sweep/dead-tables'
import type { History, OperationRecord } from '../history'
import { MINORITY_KEYS } from '../protocols/minorities'
import { REDIS_ORDER_WORKLOAD } from '../redis-order/draw-plan'
import type { Violation } from '.'

/**
 * A request lives on a node until all replicas have answered, or its deadline has come; a client may
 * have sent it twice. So there are not more than twice the calls of that time, and a little.
 */
const ATTEMPTS = 2
const REQUESTS_SLACK = 8
/** The sweep of tables makes requests without a call, within its own limits (seed 160410830008). */
const SWEEP_REQUESTS_MAX = CHANGE_MUTATIONS_MAX + STEP_PARTITIONS
/** Deadlines are looked at in steps, and clocks may run slow. */
const DEADLINE_SLACK_MS = 250

/**
 * The smallest stores have a budget of 1 MiB, and may have as much of writes under way. These lie in memtables,
 * beyond the size at which those are full.
 */
const MEMORY_BYTES_MIN = 1.25 * 1024 * 1024

/** What nodes hold stays within what they were told. That calls end in time is in `progress`. */
export function checkBounds({ plan, peaks, records }: History): Violation[] {
  const violations: Violation[] = []
  const sweepMax = plan.tables === undefined ? 0 : SWEEP_REQUESTS_MAX
  // The keeper of leases deletes the heartbeats of ended sessions, with one request for each sweep.
  // After a fault, many sweeps are due together (seed 40101099538).
  const keeperMax = plan.workloads?.names.includes('leases') === true ? SWEEPS_AT_A_TIME : 0
  const calls = plan.workloads?.names.includes('minorities') ? MINORITY_KEYS : callsAtOnce(records)
  // A node reads the key of each own hint that it replays. Only weak writes leave such hints.
  const hasWeakCalls = records.some(({ level }) => level !== 'QUORUM' && level !== 'ALL')
  const replaysMax = hasWeakCalls || plan.workloads !== undefined ? REPLAYS_MAX : 0
  const requestsMax = ATTEMPTS * calls + REQUESTS_SLACK + sweepMax + keeperMax + replaysMax
  // A pipeline has many commands in flight, and a command many keys.
  const hasPipelines = plan.workloads?.names.includes(REDIS_ORDER_WORKLOAD) === true
  for (const { node, inFlight, unanswered, lingeringMutations, memoryBytes, hintBytes } of peaks) {
    const judge = (what: string, value: number, most: number) => {
      if (value <= most) return
      const message = `node-${node} held ${value} ${what}, more than ${most}`
      violations.push({ rule: 'bounds', message, witnesses: [] })
    }
    // The calls of programs are not in `records`, and their abandoned requests stay in flight.
    // Nor are the calls of other workloads. Each worker has one unanswered call, but its acknowledged
    // writes pile up while a replica is silent (seed 40162620577).
    const held = plan.workloads === undefined ? inFlight : (unanswered ?? inFlight)
    if (plan.workloads?.style === undefined && !hasPipelines) judge('requests', held, requestsMax)
    // Only collections make mutations, and `records` has no call on one. While a replica is silent,
    // each stays until its deadline, so only the node's own limit bounds them (seed 50809440617).
    judge('acknowledged mutations', lingeringMutations, LINGERING_MAX)
    judge('bytes of memory', memoryBytes, Math.max(plan.node.memoryBytesMax, MEMORY_BYTES_MIN))
    judge('bytes of hints', hintBytes, plan.node.hintBytesMax)
  }
  return violations
}

/** The most calls whose deadlines were yet to come at one time. */
function callsAtOnce(records: readonly OperationRecord[]): number {
  const begins = records.map(({ invokeMs }) => invokeMs).sort((a, b) => a - b)
  const ends = records
    .map(({ invokeMs, timeoutMs }) => invokeMs + timeoutMs + DEADLINE_SLACK_MS)
    .sort((a, b) => a - b)
  let most = 0
  let ended = 0
  for (const [index, beginMs] of begins.entries()) {
    while (ends[ended]! <= beginMs) ended += 1
    most = Math.max(most, index + 1 - ended)
  }
  return most
}
