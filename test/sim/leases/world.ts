import { CassioClient, type CassioError } from '@cassiopeia/client'
import { KeyedRandom, sleep } from '@cassiopeia/env'
import {
  inKeyspace,
  LEASE_KEY_PREFIX,
  type LeaseWriteParams,
  ValueKind,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import type { NodeContext } from '../../../packages/kv/src/services/keys/node-context'
import { LeaseCalls } from '../../../packages/server/src/services/leases/lease-calls'
import { OUTLIVES_MS_MAX } from './checkers'
import { FAULTS, type FaultName, inflict, type Stage } from './faults'
import { emptyKey, type History, ownKey } from './history'
import { replace } from './planted-bugs'
import { Program, SLOW_PREFIX } from './program'

export interface Plan {
  readonly seed: number
  readonly nodes: number
  /** One for each program. */
  readonly ttlsMs: readonly number[]
  /** One after the other: what, for how long, and the calm time after it. */
  readonly faults: readonly (readonly [FaultName, lastsMs: number, calmMs: number])[]
  /** In the end all programs are killed, and then this happens for 2 s. */
  readonly ending?: FaultName | undefined
  /** East and west have three nodes each, and every other program. The leases are in a keyspace. */
  readonly sites?: { readonly latencyMs: number; readonly home: readonly string[] }
}

const SCAN_EVERY_MS = 500
const SLOW_WRITE_MS = 4_000

const KEYSPACE = 'run'

export function drawPlan(seed: number, hasSites = false): Plan {
  const random = new KeyedRandom(seed, 'lease plan')
  const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
  const names = (Object.keys(FAULTS) as FaultName[]).flatMap((name) =>
    name !== 'cut a datacenter off' ? [name] : hasSites ? [name, name, name] : [],
  )
  return {
    seed,
    nodes: pick([3, 3, 5]),
    ttlsMs: Array.from({ length: pick([3, 3, 3, 10]) }, () => pick([2_000, 5_000, 8_000])),
    faults: Array.from({ length: 4 }, () => {
      return [pick(names), 500 + random.below(14_000), random.below(8_000)] as const
    }),
    ending: pick([undefined, 'kill a node', 'kill all nodes'] as const),
    ...(hasSites && {
      sites: { latencyMs: pick([3, 40, 130]), home: pick([['west'], ['west'], ['east', 'west']]) },
    }),
  }
}

/** Programs hold leases while faults happen, and an observer scans all keys again and again. */
export async function runLeaseWorld(plan: Plan): Promise<History> {
  const { seed, nodes, sites } = plan
  // A purged tombstone refuses no fence, and `writeLate` relies on tombstones. With small log
  // files a full disk soon refuses writes.
  const node = { repairLagMs: 600_000, segmentBytes: 4_096, ...(sites && { home: 'east' }) }
  const size = sites ? { datacenters: { east: 3, west: 3 }, latencyMs: sites.latencyMs } : { nodes }
  const cluster = await startCluster({ ...size, node, simulated: true, seed: `leases ${seed}` })
  const history: History = {
    runs: [],
    faults: [],
    scans: [],
    takenOver: [],
    lateWrites: [],
    leftovers: [],
  }
  const restore = slowDownWrites()
  try {
    await cluster.run(() => play(cluster, plan, history))
  } finally {
    restore()
    await cluster.close()
  }
  return history
}

async function play(cluster: SimulatedCluster, plan: Plan, history: History): Promise<void> {
  const { simulation, contactPoints } = cluster
  const { sites } = plan
  const placeOf = (index: number) =>
    sites && { datacenter: index % 2 === 0 ? 'east' : 'west', keyspace: KEYSPACE }
  const ports = cluster.clientPorts('observer', placeOf(1)?.datacenter)
  const observer = new CassioClient({ contactPoints, ports, ...placeOf(1) })
  await observer.connect()
  const settings = sites && { home: sites.home, timeoutMs: 30_000 }
  const created = settings && (await observer.keyspaces.create(KEYSPACE, settings))
  const programs = plan.ttlsMs.map(
    (ttlMs, index) => new Program(cluster, history, index, ttlMs, placeOf(index)),
  )
  const random = new KeyedRandom(plan.seed, 'lease faults')
  const stage: Stage = { cluster, programs, random, home: sites?.home ?? [] }
  let isOver = false
  const observing = (async () => {
    while (!isOver) {
      await Promise.all([scan(cluster, observer, history), simulation.sleep(SCAN_EVERY_MS)])
    }
  })()
  const harm = async (what: FaultName, lastsMs: number) => {
    history.faults.push(await inflict(stage, what, FAULTS[what], lastsMs))
  }
  await simulation.sleep(3_000)
  for (const [what, lastsMs, calmMs] of plan.faults) {
    await harm(what, lastsMs)
    await simulation.sleep(calmMs)
  }
  for (const program of programs) program.kill()
  if (plan.ending !== undefined) await harm(plan.ending, 2_000)
  await simulation.sleep(Math.max(...plan.ttlsMs) + OUTLIVES_MS_MAX + 2 * SCAN_EVERY_MS)
  isOver = true
  await observing
  await findLeftovers(cluster, observer, history)
  await writeLate(cluster, observer, history, created?.keyspace?.id ?? 0)
  await observer.disconnect()
}

async function scan({ simulation }: SimulatedCluster, client: CassioClient, history: History) {
  const beganMs = simulation.nowMs
  const values = new Map<string, unknown>()
  try {
    // With a bound, each replica is asked once for all of its partitions.
    const entries = client.scan({ from: 'a', timeoutMs: 1_000 })
    for await (const { key, value } of entries) values.set(key, value)
    history.scans.push({ beganMs, endedMs: simulation.nowMs, values })
  } catch {
    // The cluster is out of reach.
  }
}

async function findLeftovers(cluster: SimulatedCluster, client: CassioClient, history: History) {
  for (let looks = 0; looks < 10; looks += 1) {
    history.leftovers.length = 0
    for await (const key of client.keys({ prefix: LEASE_KEY_PREFIX, keyEncoding: 'buffer' })) {
      const rest = key.toString('utf8', LEASE_KEY_PREFIX.length)
      if (!/^[knu]/.test(rest)) history.leftovers.push(rest)
    }
    if (history.leftovers.length === 0) return
    await cluster.simulation.sleep(1_000)
  }
}

/** The SDK refuses writes of a lost lease by itself, so these go around it. */
async function writeLate(
  cluster: SimulatedCluster,
  client: CassioClient,
  history: History,
  keyspace: number,
) {
  const attempt = async (what: string, write: Promise<unknown>) => {
    const outcome = await write.then(
      () => 'applied',
      ({ code }: CassioError) => code,
    )
    history.lateWrites.push({ what, outcome })
  }
  const node = cluster.node(0)
  for (const run of history.runs.filter(({ writtenMs }) => Number.isFinite(writtenMs))) {
    const { fence, id } = run
    // A lease forgets a key 10 s after it has deleted it. Only its record refuses writes then.
    const isListed = run.overMs - run.takenMs < 10_000
    for (const key of isListed ? [ownKey(run), emptyKey(run)] : [ownKey(run)]) {
      await attempt(key, client.set(key, id, { fence }))
    }
    const value = { bytes: Buffer.from(id), kind: ValueKind.bytes, expiryMs: 0 }
    const params: LeaseWriteParams & { keyspace: number } = {
      keyspace,
      name: `p${run.program}`,
      fence: fence.toString(16).padStart(16, '0'),
      writes: [{ key: inKeyspace(keyspace, Buffer.from(`new/${id}`)), value }],
      token: '0'.repeat(32),
    }
    await attempt(`new/${id}`, node.onClientCall('lease-write', params, node.nowMs() + 5_000))
  }
}

interface Listing {
  readonly node: NodeContext
  listKeys(params: LeaseWriteParams, ...rest: unknown[]): Promise<unknown>
}

/** Makes nodes stall between the check of a lease and the write of a key with `SLOW_PREFIX`. */
function slowDownWrites(): () => void {
  const calls = LeaseCalls.prototype as unknown as Listing
  const { listKeys } = calls
  return replace(calls, 'listKeys', async function (this: Listing, params, ...rest) {
    const record = await listKeys.call(this, params, ...rest)
    const isSlow = params.writes.some(({ key }) =>
      `${withoutKeyspace(key)}`.startsWith(SLOW_PREFIX),
    )
    if (isSlow) await sleep(this.node.transport.timers, SLOW_WRITE_MS)
    return record
  })
}
