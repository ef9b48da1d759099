import { type KeyedRandom, Simulation } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { amount, chooseSeed, HAS_USUAL_SEEDS } from '../../../../test/seed'
import { findAnomaly, type Transacted } from '../../../../test/serializable'
import type { TransactionGroups } from '../../src/transactions/transaction-groups'
import { ModelStore } from './model-store'

const SEEDS = amount(60)
const FIRST = chooseSeed()
const KEYS = 5
const CALLS = 60

class Refusal extends Error {}

interface Call extends Transacted {
  /** What it would write each time that its function ran. */
  readonly attempts: readonly string[]
  readonly lateMs: number
}

/** One call that reads some keys, writes some of them, and may pause, throw, be aborted or have little time. */
async function call(
  name: string,
  groups: TransactionGroups,
  simulation: Simulation,
  random: KeyedRandom,
  tick: () => number,
): Promise<Call> {
  await simulation.sleep(random.chance(0.7) ? 0 : random.between(0, 60))
  const keys = [...new Set([0, 1, 2].map(() => `k${random.below(KEYS)}`))]
  const written = keys.slice(0, random.below(keys.length + 1))
  const pauseMs = random.chance(0.2) ? random.between(1, 60) : 0
  const isRefused = random.chance(0.15)
  const timeoutMs = random.chance(0.2) ? Math.ceil(random.between(1, 80)) : 2_000
  const stop = random.chance(0.1) ? new AbortController() : undefined
  if (stop !== undefined)
    simulation.at(simulation.nowMs + random.between(0, 40), () => stop.abort())
  const attempts: string[] = []
  let [reads, writes] = [new Map<string, string | null>(), new Map<string, string>()]
  const begin = tick()
  const beganMs = simulation.nowMs
  const work = groups.run(
    async (transaction) => {
      const found = new Map<string, string | null>()
      for (const key of keys) found.set(key, (await transaction.get<string>(key)) ?? null)
      if (pauseMs > 0) await simulation.sleep(pauseMs)
      const value = `${name}.${attempts.length}`
      attempts.push(value)
      for (const key of written) transaction.set(key, value)
      reads = found
      writes = new Map(isRefused ? [] : written.map((key) => [key, value]))
      if (isRefused) throw new Refusal()
    },
    timeoutMs,
    stop?.signal,
  )
  const outcome = await work.then(
    () => 'ok' as const,
    (error) => {
      if (error instanceof Refusal) return 'ok'
      return (error as CassioError).applied === 'none' ? 'failed' : 'unknown'
    },
  )
  const lateMs = simulation.nowMs - beganMs - timeoutMs - pauseMs
  const end = outcome === 'unknown' ? Number.POSITIVE_INFINITY : tick()
  return { name, begin, end, outcome, reads, writes, attempts, lateMs }
}

function finalReads(store: ModelStore, tick: () => number): Call {
  const reads = new Map<string, string | null>()
  for (let i = 0; i < KEYS; i += 1) {
    reads.set(`k${i}`, store.found.get(`k${i}`)?.stored?.bytes.toString() ?? null)
  }
  const [begin, end] = [tick(), tick()]
  const nothing = { writes: new Map(), attempts: [], lateMs: 0 }
  return { name: 'final', begin, end, outcome: 'ok', reads, ...nothing }
}

async function runSeed(seed: number): Promise<number> {
  const simulation = new Simulation({ seed })
  const random = simulation.random('calls')
  const faults = random.chance(0.5) ? {} : { refused: 5, lost: 5, slow: 3 }
  const store = new ModelStore(simulation, faults)
  const clients = ['a', 'b'].map((name) => store.client(simulation.process(name)))
  let order = 0
  const tick = () => {
    order += 1
    return order
  }
  const work = Array.from({ length: CALLS }, (_, i) =>
    call(`t${i}`, clients[random.chance(0.8) ? 0 : 1]!, simulation, random, tick),
  )
  const calls = await simulation.run(Promise.all(work))
  // Whatever was lost shows in the end.
  calls.push(finalReads(store, tick))
  const where = `seed ${seed}; alone: CASSIO_TEST_SEED=${seed} CASSIO_TEST_AMOUNT=0`
  expect([where, findAnomaly(calls)?.why]).toEqual([where, undefined])
  for (const { name, outcome, writes, attempts, lateMs } of calls) {
    const applied = store.written.filter((value) => attempts.includes(value))
    const countMax = outcome === 'failed' ? 0 : writes.size
    expect([where, name, applied.length <= countMax]).toEqual([where, name, true])
    expect([where, name, lateMs < 100]).toEqual([where, name, true])
  }
  return calls.filter(({ outcome }) => outcome === 'ok').length / store.commits.length
}

test('transactions of two clients at random: serializable, applied once, and answered in time', async () => {
  const merged: number[] = []
  for (let seed = FIRST; seed < FIRST + SEEDS; seed += 1) {
    merged.push(await runSeed(seed))
  }
  // Else nothing of this was tested.
  if (HAS_USUAL_SEEDS) expect(Math.max(...merged)).toBeGreaterThan(2)
})
