import { type SimProcess, Simulation } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { Transaction } from '../../src/transactions/transaction'
import type { TransactionGroups } from '../../src/transactions/transaction-groups'
import { ModelStore } from './model-store'

const TIMEOUT_MS = 5_000

interface Shop {
  readonly simulation: Simulation
  readonly store: ModelStore
  readonly process: SimProcess
  readonly groups: TransactionGroups
}

function open(): Shop {
  const simulation = new Simulation({ seed: 1 })
  const store = new ModelStore(simulation)
  const process = simulation.process('client')
  return { simulation, store, process, groups: store.client(process) }
}

const add = (key: string) => async (t: Transaction) => {
  const before = (await t.get<number>(key)) ?? 0
  t.set(key, before + 1)
  return before + 1
}

/** What each ends with: its result, or its error's code and whether it may be applied. */
async function endsOf(works: readonly Promise<unknown>[]): Promise<unknown[]> {
  const ends = await Promise.allSettled(works)
  return ends.map((end) => {
    if (end.status === 'fulfilled') return end.value
    return end.reason instanceof CassioError
      ? `${end.reason.code} ${end.reason.applied}`
      : end.reason.message
  })
}

function times<T>(count: number, make: (i: number) => T): T[] {
  return Array.from({ length: count }, (_, i) => make(i))
}

async function valueAt({ simulation, groups }: Shop, key: string): Promise<unknown> {
  return simulation.run(groups.run((t) => t.get(key), TIMEOUT_MS, undefined))
}

test('1,000 transactions on one key: each on the result of the one before, 64 in a call', async () => {
  const { simulation, store, groups } = open()
  const works = times(1_000, () => groups.run(add('n'), TIMEOUT_MS, undefined))
  const sums = (await simulation.run(Promise.all(works))) as number[]
  expect([...sums].sort((a, b) => a - b)).toEqual(times(1_000, (i) => i + 1))
  expect(store.commits.length).toBeLessThan(1_000 / 64 + 3)
  expect(store.reads).toBeLessThan(2 * store.commits.length + 3)
})

test('slow nodes: are not mistaken for slow functions, and groups stay as large', async () => {
  const { simulation, store, groups } = open()
  store.onRead = () => simulation.sleep(400)
  const works = times(500, () => groups.run(add('n'), 30_000, undefined))
  await simulation.run(Promise.all(works))
  expect(store.commits.length).toBeLessThan(500 / 64 + 3)
})

test('each reads a key of its own before the shared one: they are committed together all the same', async () => {
  const shop = open()
  const { simulation, store, groups } = shop
  const book = (i: number) => async (t: Transaction) => {
    const own = (await t.get<number>(`user/${i}`)) ?? 0
    await add('n')(t)
    t.set(`user/${i}`, own + 1)
  }
  const works = times(500, (i) => groups.run(book(i), TIMEOUT_MS, undefined))
  await simulation.run(Promise.all(works))
  expect(store.commits.length).toBeLessThan(500 / 64 + 3)
  expect(await valueAt(shop, 'n')).toBe(500)
  expect(await valueAt(shop, 'user/499')).toBe(1)
})

test('keys that are only read: make no transaction wait', async () => {
  const { simulation, groups } = open()
  const work = (i: number) => async (t: Transaction) => {
    await t.get('settings')
    t.set(`own/${i}`, i)
  }
  await simulation.run(Promise.all(times(90, (i) => groups.run(work(i), TIMEOUT_MS, undefined))))
  // Two reads and a commit, and no one after the other.
  expect(simulation.nowMs).toBeLessThan(25)
})

test('a slow function: the others are done meanwhile, and it gets its turn', async () => {
  const shop = open()
  const { simulation, groups } = shop
  let calls = 0
  const slow = groups.run(
    async (t) => {
      calls += 1
      const before = (await t.get<number>('n')) ?? 0
      await simulation.sleep(200)
      t.set('n', before + 1)
    },
    TIMEOUT_MS,
    undefined,
  )
  let isBusy = true
  let longestMs = 0
  const others = times(20, async () => {
    while (isBusy) {
      const beganMs = simulation.nowMs
      await groups.run(add('n'), TIMEOUT_MS, undefined)
      longestMs = Math.max(longestMs, simulation.nowMs - beganMs)
    }
  })
  await simulation.run(slow)
  isBusy = false
  await simulation.run(Promise.all(others))
  // They wait for it once: when it runs with the keys to itself.
  expect(longestMs).toBeLessThan(250)
  expect(calls).toBeLessThan(5)
})

test('a function that never ends: its call ends in time, and the others do not notice', async () => {
  const { simulation, store, groups } = open()
  store.onCommit = () => {
    store.onCommit = () => {}
  }
  const endless = async (t: Transaction) => {
    await t.get('n')
    if (store.written.length > 0) await new Promise(() => {})
    t.set('n', 0)
  }
  const works = times(10, () => groups.run(endless, 1_000, undefined))
  await simulation.advance(100)
  const beganMs = simulation.nowMs
  await simulation.run(groups.run(add('n'), TIMEOUT_MS, undefined))
  expect(simulation.nowMs - beganMs).toBeLessThan(100)
  const ends = await simulation.run(endsOf(works))
  expect(ends.filter((end) => end === undefined)).toHaveLength(1)
  expect(ends.filter((end) => end === 'CASSIO_TIMEOUT none')).toHaveLength(9)
  expect(simulation.nowMs).toBeLessThan(1_100)
})

test('a function throws on uncommitted writes of others: counts only if those commit', async () => {
  const { simulation, store, groups } = open()
  const take = async (t: Transaction) => {
    const left = (await t.get<number>('left')) ?? 3
    if (left === 0) throw new Error('sold out')
    t.set('left', left - 1)
    return left
  }
  // Somebody else puts all of them back while the first group is committed.
  const other = store.client(simulation.process('other'))
  let hasRefilled = false
  store.onCommit = ({ writes }) => {
    if (hasRefilled || writes[0]?.value?.bytes[0] !== 0) return
    hasRefilled = true
    const [name, found] = [...store.found].find(([key]) => key === 'left')!
    const stamp = 'f'.repeat(32)
    store.found.set(name, { stamp, stored: { ...found.stored!, bytes: Buffer.of(9) } })
  }
  const ends = await simulation.run(endsOf(times(8, () => groups.run(take, TIMEOUT_MS, undefined))))
  expect(hasRefilled).toBe(true)
  expect(ends).not.toContain('sold out')
  expect(await simulation.run(other.run((t) => t.get('left'), TIMEOUT_MS, undefined))).toBe(2)
})

test('the answer to a group is lost: writers get one error, and readers retry', async () => {
  const shop = open()
  const { simulation, store, groups } = shop
  const runs: Promise<unknown>[] = times(5, () => groups.run(add('n'), TIMEOUT_MS, undefined))
  const look = async (t: Transaction) => [await t.get('n'), await t.get('m')]
  runs.push(groups.run(look, TIMEOUT_MS, undefined))
  store.onCommit = ({ writes }) => {
    if (writes.length === 0 || store.written.length === 0) return
    store.onCommit = () => {}
    throw new CassioError('CASSIO_CONNECTION', 'lost', { applied: 'unknown' })
  }
  const ends = await simulation.run(endsOf(runs))
  const unknown = 'CASSIO_CONNECTION unknown'
  expect(ends).toEqual([1, unknown, unknown, unknown, unknown, [1, undefined]])
  expect(await valueAt(shop, 'n')).toBe(1)
})

test('a slow commit that loses to another client: runs again, though nothing else happens', async () => {
  const { simulation, store, groups } = open()
  store.nextCommitDelayMs = 1_500
  const slow = groups.run(add('n'), TIMEOUT_MS, undefined)
  await simulation.advance(100)
  const other = store.client(simulation.process('other'))
  expect(await simulation.run(other.run(add('n'), TIMEOUT_MS, undefined))).toBe(1)
  expect(await simulation.run(slow)).toBe(2)
})

test('one transaction of a group cannot commit: the others do', async () => {
  const shop = open()
  const { simulation, store, groups } = shop
  store.onCommit = ({ writes }) => {
    if (!writes.some(({ key }) => key.equals(Buffer.from('away')))) return
    throw new CassioError('CASSIO_UNAVAILABLE', 'no replicas')
  }
  const works = times(9, (i) =>
    groups.run(
      async (t) => {
        const sum = await add('n')(t)
        if (i === 4) t.set('away', sum)
        return 'done'
      },
      TIMEOUT_MS,
      undefined,
    ),
  )
  const ends = await simulation.run(endsOf(works))
  expect(ends).toEqual(times(9, (i) => (i === 4 ? 'CASSIO_UNAVAILABLE none' : 'done')))
  expect(await valueAt(shop, 'n')).toBe(8)
})

test('a key that only one transaction reads is unavailable: the others commit', async () => {
  const { simulation, store, groups } = open()
  const work = (i: number) => async (t: Transaction) => {
    if (i === 0) await t.get('silent')
    return add('n')(t)
  }
  await simulation.run(groups.run(work(0), TIMEOUT_MS, undefined))
  store.onRead = (name) => (name === 'silent' ? new Promise(() => {}) : undefined)
  const works = times(10, (i) => groups.run(work(i), 1_000, undefined))
  await simulation.run(Promise.all(works.slice(1)))
  expect(simulation.nowMs).toBeLessThan(100)
  expect(await simulation.run(endsOf(works.slice(0, 1)))).toEqual(['CASSIO_TIMEOUT none'])
})

test('a call is aborted after others have built on it: they run again without it', async () => {
  const shop = open()
  const { simulation, groups } = shop
  const stop = new AbortController()
  const work = (i: number) => async (t: Transaction) => {
    const sum = await add('n')(t)
    if (i === 20 && sum > 10) stop.abort()
    return sum
  }
  const works = times(30, (i) =>
    groups.run(work(i), TIMEOUT_MS, i === 10 ? stop.signal : undefined),
  )
  const ends = await simulation.run(endsOf(works))
  expect(ends.filter((end) => typeof end === 'string')).toEqual(['CASSIO_ABORTED none'])
  expect(await valueAt(shop, 'n')).toBe(29)
})

test("large values and many keys: no call exceeds a node's limits", async () => {
  const { simulation, store, groups } = open()
  const work = (i: number) => async (t: Transaction) => {
    await add('n')(t)
    if (i % 2 === 0) t.set(`large/${i}`, Buffer.alloc(100 * 1024))
    else for (let k = 0; k < 200; k += 1) t.set(`many/${i}/${k}`, k)
  }
  await simulation.run(Promise.all(times(40, (i) => groups.run(work(i), TIMEOUT_MS, undefined))))
  const sizes = store.commits.map(({ writes }) => ({
    keys: writes.length,
    bytes: writes.reduce((sum, { value }) => sum + value!.bytes.length, 0),
  }))
  expect(Math.max(...sizes.map(({ keys }) => keys))).toBeLessThanOrEqual(1_024)
  expect(Math.max(...sizes.map(({ bytes }) => bytes))).toBeLessThan(512 * 1024)
  expect(sizes.length).toBeLessThan(20)
})

test('a function changes the value that it was given: the others do not see that', async () => {
  const shop = open()
  const { simulation, groups } = shop
  const work = async (t: Transaction) => {
    const found = (await t.get<{ list: number[]; bytes: Buffer }>('k')) ?? {
      list: [],
      bytes: Buffer.alloc(1),
    }
    const seen = `${found.list.length} ${found.bytes[0]}`
    found.list.push(1)
    found.bytes[0]! += 1
    if (found.list.length === 2) throw new Error(seen)
    t.set('k', { list: [1], bytes: Buffer.of(1) })
    return seen
  }
  const ends = await simulation.run(
    endsOf(times(10, () => groups.run(work, TIMEOUT_MS, undefined))),
  )
  expect(ends).toEqual(['0 0', ...times(9, () => '1 1')])
})

test('a value with an expiry: the next transaction reads it from the cluster', async () => {
  const { simulation, store, groups } = open()
  const works = times(4, () =>
    groups.run(
      async (t) => {
        await t.get('k')
        t.set('k', 'x', { expiresAtMs: 1 })
      },
      TIMEOUT_MS,
      undefined,
    ),
  )
  await simulation.run(Promise.all(works))
  expect(store.commits.filter(({ writes }) => writes.length > 0)).toHaveLength(4)
})
