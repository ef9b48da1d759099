import { KeyedRandom } from '@cassiopeia/env'
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '@cassiopeia/protocol'
import { byTier, deepTestSeeds } from '../../../../../test/tiers'
import { Door, startSites } from './two-sites'

const EVERYWHERE: readonly ConsistencyLevel[] = ['EACH_QUORUM', 'ALL']
const STRONG: readonly ConsistencyLevel[] = ['QUORUM', 'LOCAL_QUORUM', ...EVERYWHERE]

/** Whether a read must see a write, by the table of levels. */
function mustSee(written: ConsistencyLevel, read: ConsistencyLevel, isSameSide: boolean): boolean {
  if (!STRONG.includes(written) || !STRONG.includes(read)) return false
  if (EVERYWHERE.includes(written) || EVERYWHERE.includes(read)) return true
  return written === read && (written === 'QUORUM' || isSameSide)
}

deepTestSeeds('levels: the home moves: all are served as promised', 1, async (seed) => {
  const random = new KeyedRandom(seed, 'levels')
  const cluster = await startSites(20, { repairLagMs: 2_000 }, seed)
  const faults: unknown[] = []
  let isDone = false
  let pairs = 0
  const work = async (key: string) => {
    for (let value = 0; !isDone; value += 1) {
      const [writer, reader] = [random.below(6), random.below(6)]
      const levels = CONSISTENCY_LEVELS.filter((level) => level !== 'THREE')
      const [wrote, read] = [0, 1].map(() => levels[random.below(levels.length)]!)
      // Each write has a key of its own, because weak writes may overtake each other.
      const written = await new Door(cluster, writer).set(`${key}/${value}`, 'value', wrote!)
      const found = await new Door(cluster, reader).get(`${key}/${value}`, read!)
      const isOwed = mustSee(wrote!, read!, writer < 3 === reader < 3)
      const fault = written.error ?? found.error ?? (isOwed && found.value === undefined && 'lost')
      if (fault) faults.push({ writer, wrote, reader, read, fault })
      pairs += 1
    }
  }
  await cluster.run(async () => {
    const workers = byTier(['a'], ['a', 'b']).map(work)
    await cluster.members.change({ home: ['west'] })
    isDone = true
    await Promise.all(workers)
  }, 600_000)
  expect([faults, cluster.fatalErrors]).toEqual([[], []])
  expect(pairs).toBeGreaterThan(20)
  await cluster.close()
})
