import { Simulation } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { Demand, ReadBudget, type ReadShare } from '../src/rows/read-budget'

const MIB = 2 ** 20

/** A budget of 8 MiB, whose reads have been small so far, and fetch a MiB each millisecond. */
function setUp() {
  const simulation = new Simulation({ seed: 'read budget' })
  const { timers, clock } = simulation.process('node').ports
  const budget = new ReadBudget(8 * MIB, { timers }, { refresh: () => clock.monotonicMs() })
  const demand = new Demand()
  demand.observe(0)
  const counts = { held: 0, peak: 0, attempts: 0 }
  const read = async (mib: number, waitMs = 60_000, error?: Error) => {
    const attempt = async (share: ReadShare) => {
      counts.attempts += 1
      if (error !== undefined) throw error
      let own = 0
      try {
        for (; own < mib; own += 1) {
          await simulation.sleep(1)
          share.charge(MIB)
          counts.peak = Math.max(counts.peak, ++counts.held)
        }
      } finally {
        counts.held -= own
      }
      share.close()
      return share
    }
    await budget.run({ demand, untilMs: clock.monotonicMs() + waitMs, isReadOnly: true, attempt })
  }
  return { simulation, counts, read }
}

test.each([2, 4, 20])(
  'read budget: a sudden burst of %d MiB each: all end within it',
  async (mib) => {
    const { simulation, counts, read } = setUp()
    await simulation.run(() => Promise.all(Array.from({ length: 50 }, () => read(mib))))
    expect(counts.peak).toBeLessThanOrEqual(8 + mib)
    expect(counts.attempts).toBeLessThan(110)
  },
)

test('read budget: a read waits too long: it fails, and the next ones run', async () => {
  const { simulation, counts, read } = setUp()
  const ends = await simulation.run(async () => {
    await read(50)
    return Promise.allSettled([read(50), read(50, 5), read(50)])
  })
  expect(ends.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])
  expect(counts.attempts).toBe(3)
})

test('read budget: replicas stay overloaded: the read gives up', async () => {
  const { simulation, counts, read } = setUp()
  const error = new CassioError('CASSIO_OVERLOADED', 'the replicas are busy')
  await expect(simulation.run(() => read(1, 100, error))).rejects.toBe(error)
  expect(counts.attempts).toBe(5)
})
