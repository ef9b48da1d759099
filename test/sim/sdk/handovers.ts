import type { CassioClient } from '@cassiopeia/client'
import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'

const TERMS = { timeoutMs: 30_000 }
const BATCH = [...Array.from({ length: 600 }, (_, i) => `b${i}`), 'k']

/** Sets the key `k` to 1. `work` stands for the application's slow code. */
type Write = (client: CassioClient, work: () => Promise<void>) => Promise<unknown>

const WRITES = {
  set: (client) => client.set('k', 1, TERMS),
  increment: (client) => client.increment('k', 1, TERMS),
  setMany: (client) => client.setMany(new Map(BATCH.map((key) => [key, 1])), TERMS),
  update: (client, work) => client.update('k', () => work().then(() => 1), TERMS),
  transaction: (client, work) => client.transaction((t) => work().then(() => t.set('k', 1)), TERMS),
} satisfies Record<string, Write>

/** What else the holder's client does from before it takes the lock. */
const BESIDE = {
  nothing: async () => {},
  'an update of another key': (client, work) =>
    client.update('other', () => work().then(() => 1), TERMS),
  'a transaction that reads the key': (client, work) =>
    client.transaction((t) => t.get('k').then(work), TERMS),
  'a wait for another lock': (client, work) => work().then(() => client.coordination.lock('taken')),
} satisfies Record<string, Write>

/** A holder begins a write, and releases its lock at once. The next holder must see the write. */
export const playHandover: Workload = (seed) => {
  const pick = picker(seed, 'handovers')
  const [write, beside] = [pick(namesOf(WRITES)), pick(namesOf(BESIDE))]
  const [workMs, besideMs] = [pick([50, 1_000, 6_000]), pick([300, 2_000])]
  const distanceMs = pick([0, 20])
  return onCluster({ seed, nodes: 3, node: { antiEntropy: false } }, async (cluster) => {
    const { simulation } = cluster
    const [first, next] = [await connectSdk(cluster, 'first'), await connectSdk(cluster, 'next')]
    for (const node of [0, 1, 2]) simulation.setDistance('first', `node-${node}`, distanceMs)
    await next.coordination.lock('taken')
    BESIDE[beside](first, () => simulation.sleep(besideMs)).catch(() => {})
    await simulation.sleep(100)
    const held = await first.coordination.lock('lock', { ttlMs: 20_000 })
    const seen = next.coordination.lock('lock').then(() => next.get('k'))
    await Promise.all([WRITES[write](first, () => simulation.sleep(workMs)), held.release()])
    if ((await seen) === 1) return undefined
    return `late-write: ${write}, with ${workMs} ms of work, beside ${beside} (${besideMs} ms)`
  })
}
