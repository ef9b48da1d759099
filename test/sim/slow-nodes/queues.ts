import { CassioClient } from '@cassiopeia/client'
import type { ConsistencyLevel } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { namesOf, picker } from '../small-workload'
import { ATOMIC_CALLS, CALLS, PLAIN_CALLS, type Terms, TRANSACTIONS } from './calls'
import { onCluster } from './world'

/** Far above what a call may wait: 1 s for a transaction, and 250 ms for other replicas. */
const TIMEOUT_MS = 5_000
/** Earlier calls that lack replicas outlast the judged call. */
const EARLIER_TIMEOUT_MS = 4 * TIMEOUT_MS
/** After this time the client and the nodes know of the outage. */
const NOTICED_MS = 6_000
const QUEUES = 20

const THREE_NODES = { nodes: 3, node: { antiEntropy: false } } as const
const TWO_DATACENTERS = {
  datacenters: { east: 3, west: 3 },
  latencyMs: 20,
  node: { antiEntropy: false, home: 'east' },
} as const

interface Outage {
  /** The consistency levels that the client can still meet. */
  readonly levels: readonly ConsistencyLevel[]
  /** The client is then in west, outside the home datacenter. */
  readonly hasDatacenters?: boolean
  begin(cluster: SimulatedCluster, node: number): void
}

const OUTAGES = {
  'one node dead': { levels: ['ONE', 'QUORUM'], begin: (cluster, node) => cluster.kill(node) },
  'one node paused': { levels: ['ONE', 'QUORUM'], begin: (cluster, node) => cluster.pause(node) },
  'two nodes dead': {
    levels: ['ONE'],
    begin(cluster, node) {
      for (const step of [1, 2]) cluster.kill((node + step) % 3)
    },
  },
  'home cut off': {
    levels: ['LOCAL_ONE', 'LOCAL_QUORUM', 'LOCAL_QUORUM'],
    hasDatacenters: true,
    begin: (cluster) => cluster.cutDatacenter('east'),
  },
} satisfies Record<string, Outage>

interface Step {
  readonly call: keyof typeof CALLS
  readonly consistency: ConsistencyLevel
  /** The time until the next call begins. With 0, both begin in one tick. */
  readonly pauseMs: number
}

export interface Queues {
  readonly seed: number
  readonly outage: keyof typeof OUTAGES
  readonly isNoticed: boolean
  /** Each queue has keys of its own. No call is awaited, and only the last one is judged. */
  readonly queues: readonly (readonly Step[])[]
}

export function drawQueues(seed: number): Queues {
  const pick = picker(seed, 'queues')
  // Consecutive seeds take turns, so that a few of them have every outage.
  const outages = namesOf(OUTAGES)
  const outage = outages[seed % outages.length]!
  const { levels, hasDatacenters }: Outage = OUTAGES[outage]
  const isNoticed = pick([false, false, true])
  const allLevels: ConsistencyLevel[] = ['ONE', 'QUORUM', 'ALL']
  if (hasDatacenters) allLevels.push('LOCAL_ONE', 'LOCAL_QUORUM', 'EACH_QUORUM')
  const hasMajority = levels.includes('QUORUM')
  const judged: object[] = [PLAIN_CALLS, PLAIN_CALLS]
  if (hasMajority) judged.push(ATOMIC_CALLS)
  // Until the outage is noticed, a commit may go to the lost node, and fail by itself.
  if (hasMajority && isNoticed) judged.push(TRANSACTIONS)
  const step = (tables: readonly object[], among: readonly ConsistencyLevel[]): Step => ({
    call: pick(namesOf(pick(tables) as typeof CALLS)),
    consistency: pick(among),
    pauseMs: pick([0, 0, 1, 20, 300, 1_500]),
  })
  const earlier = () => step([PLAIN_CALLS, ATOMIC_CALLS, TRANSACTIONS], allLevels)
  const queues = Array.from({ length: QUEUES }, () => [
    ...Array.from({ length: pick([1, 1, 2, 3]) }, earlier),
    { ...step(judged, levels), pauseMs: 0 },
  ])
  return { seed, outage, isNoticed, queues }
}

/**
 * Makes calls that have their replicas, behind calls on the same keys that may lack theirs.
 * @returns the broken rule with its evidence, for each judged call that fails.
 */
export function playQueues({ seed, outage, isNoticed, queues }: Queues): Promise<string[]> {
  const { hasDatacenters, begin }: Outage = OUTAGES[outage]
  const layout = hasDatacenters ? TWO_DATACENTERS : THREE_NODES
  return onCluster({ seed, ...layout }, async (cluster) => {
    const { simulation, contactPoints } = cluster
    const datacenter = hasDatacenters ? 'west' : undefined
    const ports = cluster.clientPorts('app', datacenter)
    const client = new CassioClient({ contactPoints, ports, datacenter })
    await client.connect()
    const keysOf = (queue: number) => [`${queue}/a`, `${queue}/b`]
    const entries = queues.flatMap((_, queue) => keysOf(queue).map((key) => [key, 0] as const))
    await client.setMany(entries, { consistency: 'ALL' })
    await simulation.sleep(1_000)
    begin(cluster, seed % 3)
    if (isNoticed) await simulation.sleep(NOTICED_MS)

    const play = async (steps: readonly Step[], queue: number) => {
      // Transactions that begin together would share one commit, and so one node.
      await simulation.sleep(queue / 2)
      const stop = new AbortController()
      let failure: Promise<string[]> | undefined
      let hasStrayCommit = false
      for (const [index, { call, consistency, pauseMs }] of steps.entries()) {
        const isLast = index === steps.length - 1
        const timeoutMs = isLast ? TIMEOUT_MS : EARLIER_TIMEOUT_MS
        const terms: Terms = { consistency, timeoutMs, signal: stop.signal }
        failure = CALLS[call](client, keysOf(queue), index + 1, terms).then(
          () => [],
          ({ code, message, applied }) => {
            // A node may carry out a lost commit until its deadline, and over a later write unless
            // the transaction has read the key. So that write must wait, even beyond its own time.
            if (hasStrayCommit && !/get|has|scan/.test(call) && /not sent/.test(message)) return []
            hasStrayCommit ||= call === 'transaction that writes' && applied === 'unknown'
            return [`${steps.map(formatStep).join(', ')}: ${code} ${message}`]
          },
        )
        if (pauseMs > 0) await simulation.sleep(pauseMs)
      }
      return failure!.finally(() => stop.abort())
    }
    const failures = await Promise.all(queues.map(play))
    const scene = `${outage}, ${isNoticed ? 'noticed' : 'just now'}`
    return failures.flat().map((failure) => `needless-failure: ${scene}: ${failure}`)
  })
}

function formatStep({ call, consistency, pauseMs }: Step): string {
  const hasLevel = !/SERIAL|update|transaction/.test(call)
  return `${call}${hasLevel ? ` at ${consistency}` : ''}${pauseMs > 0 ? `, ${pauseMs} ms` : ''}`
}
