import { CassioClient, type CassioError } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { seeds } from '../../seed'
import { byTier } from '../../tiers'

const NODES = byTier(4, 5)
const STABLE = Array.from({ length: 120 }, (_, i) => `stable ${String(i).padStart(3, '0')}`)

/**
 * Keys that nobody touches come exactly once in every scan that ends, in both orders, while other keys are
 * written and deleted, tables are written and merged, and nodes die and come back. What was deleted by prefix
 * meanwhile stays deleted, also on the replicas that were away.
 */
test.each(seeds(byTier(1, 2)))(
  'scenario: scans and deletePrefix under faults (seed %d)',
  async (seed) => {
    const cluster = await startCluster({
      nodes: NODES,
      simulated: true,
      seed,
      // So that scans go through memory and tables that come and go.
      node: { partitionBits: 10, memtableBytes: 8 * 1024, memoryBytesMax: 4 * 1024 * 1024 },
    })
    const ports = cluster.clientPorts()
    const pause = (ms: number) => new Promise<void>((resolve) => ports.timers.after(ms, resolve))
    const random = cluster.simulation.random('scans')
    const client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports,
      timeoutMs: 10_000,
    })
    try {
      await cluster.run(async () => {
        await client.connect()
        await client.setMany(STABLE.map((key) => [key, key]))
        await client.setMany(Array.from({ length: 150 }, (_, i) => [`doomed ${i}`, 'x'.repeat(50)]))
      })
      let isOver = false
      let scans = 0
      const scanning = async (order: 'partition' | 'key') => {
        while (!isOver) {
          await pause(200)
          const seen: string[] = []
          const options = { order, pageSize: 10 + random.below(200) }
          if (!(await succeeds(collect(client.keys(options), seen)))) continue
          const stable = seen.filter((key) => key.startsWith('stable'))
          expect(order === 'key' ? stable : stable.sort()).toEqual(STABLE)
          expect(new Set(seen).size).toBe(seen.length)
          scans += 1
        }
      }
      const writing = async () => {
        while (!isOver) {
          await pause(byTier(15, 5))
          const key = `other ${random.below(500)}`
          await succeeds(random.chance(0.3) ? client.del(key) : client.set(key, 'y'.repeat(60)))
        }
      }
      const deleting = async () => {
        while (!(await succeeds(client.deletePrefix('doomed')))) await pause(100)
      }
      const work = [scanning('partition'), scanning('key'), writing(), writing(), deleting()]
      const done = cluster.run(Promise.all(work))
      for (let round = 0; round < byTier(2, 3); round += 1) {
        const victim = random.below(NODES)
        await cluster.advance(300)
        cluster.kill(victim)
        await cluster.advance(300)
        await cluster.run(cluster.restart(victim))
      }
      await cluster.advance(2_000)
      isOver = true
      await done
      expect(scans).toBeGreaterThan(2)
      // Whoever was away is heard now.
      const left: string[] = []
      await cluster.run(collect(client.keys({ prefix: 'doomed', consistency: 'ALL' }), left))
      expect(left).toEqual([])
    } finally {
      await cluster.run(client.disconnect())
      await cluster.close()
    }
  },
)

async function collect(source: AsyncIterable<string>, into: string[]): Promise<void> {
  for await (const key of source) into.push(key)
}

/** Calls may fail while too few replicas are there; anything else is a bug. */
async function succeeds(call: Promise<unknown>): Promise<boolean> {
  try {
    await call
    return true
  } catch (error) {
    const { code } = error as CassioError
    if (
      ![
        'CASSIO_UNAVAILABLE',
        'CASSIO_TIMEOUT',
        'CASSIO_CONNECTION',
        'CASSIO_OVERLOADED',
        'CASSIO_FAILED',
      ].includes(code)
    )
      throw error
    return false
  }
}
