import { CassioClient, type KeyspaceClient } from '@cassiopeia/client'
import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'

const TTL_MS = 3_000
const CROWD_MS = 2 * TTL_MS
const TERMS = { timeoutMs: 2 * CROWD_MS }

type Call = (client: KeyspaceClient, key: string) => Promise<unknown>

const CALLS = {
  set: (client, key) => client.set(key, 1, TERMS),
  increment: (client, key) => client.increment(key, 1, TERMS),
  update: (client, key) => client.update(key, () => 1, TERMS),
  'blind transaction': (client, key) => client.transaction((t) => t.set(key, 1), TERMS),
  transaction: (client, key) =>
    client.transaction(async (t) => t.set(key, (await t.get(key)) ?? 1), TERMS),
} satisfies Record<string, Call>

/**
 * A client holds a lock and a lease, and makes a crowd of calls on keys that lack a quorum. It must
 * keep both. A call on a healthy key must succeed too, unless the crowd fills `inFlightMax`.
 */
export const playCrowd: Workload = (seed) => {
  const pick = picker(seed, 'crowds')
  const [crowd, call] = [pick(namesOf(CALLS)), pick(namesOf(CALLS))]
  const [size, inFlightMax] = pick([
    [30, 20],
    [30, 20],
    [320, 10_000],
  ] as const)
  const node = { replicationFactor: 3, antiEntropy: false }
  return onCluster({ seed, nodes: 5, node }, async (cluster) => {
    const { contactPoints, simulation } = cluster
    const root = new CassioClient({ contactPoints, ports: cluster.clientPorts(), inFlightMax })
    await root.connect()
    await root.keyspaces.create('tagged', { hashTags: true })
    const client = root.keyspace('tagged')
    const probe = (await connectSdk(cluster, 'probe')).keyspace('tagged')
    for (const victim of [seed, seed + 2]) cluster.kill(victim % 5)
    const candidates = Array.from({ length: 30 }, (_, i) => `{${i}}`)
    const reads = await Promise.allSettled(
      candidates.map((tag) => probe.get(tag, { timeoutMs: 500 })),
    )
    const tagOf = (status: string) => candidates[reads.findIndex((read) => read.status === status)]
    const tags = { healthy: tagOf('fulfilled'), stuck: tagOf('rejected') }
    // The lease's records have no hash tag, so they may lack a quorum even without a crowd.
    const lease = await client.lease('lease', { ttlMs: TTL_MS }).catch(() => undefined)
    await simulation.sleep(TTL_MS + 500)
    const held = {
      lease: lease?.signal.aborted ? undefined : lease,
      lock: await client.coordination.lock(`${tags.healthy}lock`, { ttlMs: TTL_MS }),
    }
    for (let i = 0; i < size; i += 1) CALLS[crowd](client, `${tags.stuck}${i}`).catch(() => {})
    await simulation.sleep(500)
    let outcome = size < inFlightMax ? 'no answer' : undefined
    if (outcome !== undefined) {
      CALLS[call](client, `${tags.healthy}call`).then(
        () => (outcome = undefined),
        ({ code }) => (outcome = code),
      )
    }
    await simulation.sleep(CROWD_MS)
    const scene = `beside ${size} of ${crowd}, with inFlightMax ${inFlightMax}`
    const lost = namesOf(held).find((name) => held[name]?.signal.aborted)
    if (lost !== undefined)
      return `crowded-out: the ${lost} was lost ${scene}: ${held[lost]!.signal.reason}`
    return outcome && `crowded-out: ${call} got ${outcome} ${scene}`
  })
}
