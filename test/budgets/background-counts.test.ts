/** What a cycle of anti-entropy repair costs three nodes with the default 4,096 partitions. */
import { RepairRows } from '../../packages/kv/src/replication/repair/repair-state'
import { connectClient, withCluster } from '../../packages/kv/test/node/support'
import { Digester } from '../../packages/storage/src/engine/digester'
import { MemtableCursor } from '../../packages/storage/src/engine/scan/memtable-cursor'

const INTERVAL_MS = 20_000
const KEYS = 500
const node = { partitionBits: 12, repairIntervalMs: INTERVAL_MS, repairLagMs: 100 }

afterEach(() => jest.restoreAllMocks())

test('costs of repair: few sessions and saves, only changed partitions read, short steps', async () => {
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const total = (name: 'repairSessions' | 'partitionsVerified') =>
      [0, 1, 2].reduce((sum, i) => sum + cluster.node(i).counters[name], 0)
    await cluster.run(Promise.all(Array.from({ length: KEYS }, (_, i) => client.set(`k${i}`, i))))
    await cluster.advance(1.5 * INTERVAL_MS)

    const saves = jest.spyOn(RepairRows.prototype, 'addTo')
    const cells = jest.spyOn(MemtableCursor.prototype, 'advance')
    const threadJobs = jest.spyOn(
      Digester.prototype as unknown as { pageOnThread(): void },
      'pageOnThread',
    )
    const pages = jest.spyOn(Digester.prototype, 'page')
    /** Counts an interval, and scales the counts to one comparison of each partition. */
    const cycle = async (eachSecond: (second: number) => Promise<unknown>) => {
      jest.clearAllMocks()
      const [sessions, verified] = [total('repairSessions'), total('partitionsVerified')]
      for (let second = 0; second < INTERVAL_MS / 1_000; second += 1) {
        await cluster.run(eachSecond(second))
        await cluster.advance(1_000)
      }
      const cycles = (total('partitionsVerified') - verified) / 2 ** node.partitionBits
      return {
        cycles,
        sessions: (total('repairSessions') - sessions) / cycles,
        saves: saves.mock.calls.length / cycles,
        cells: cells.mock.calls.length,
        threadJobs: threadJobs.mock.calls.length,
        stepPartitions: Math.max(...pages.mock.calls.map(([{ partitions }]) => partitions.length)),
      }
    }
    const idle = await cycle(async () => {})
    const serving = await cycle((second) => client.set(`k${second}`, 0))
    for (const { cycles, sessions, saves, threadJobs } of [idle, serving]) {
      expect(Math.abs(cycles - 1.2)).toBeLessThan(0.4)
      expect(sessions).toBeLessThan(20)
      // Each save has two syncs.
      expect(saves).toBeLessThan(3 * 22)
      expect(threadJobs).toBe(0)
    }
    expect(idle.cells).toBe(0)
    expect(serving.cells).toBeLessThan(KEYS / 5)
    expect(serving.stepPartitions).toBe(64)
  })
})
