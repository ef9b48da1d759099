/** Crowds and dead members in the lines of locks. */
import type { CassioClient, Held } from '@cassiopeia/client'
import { decodeValue, editLine, type LockLine, ValueKind } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier } from '../../../../test/tiers'
import { SharedLine } from '../../../client/src/coordination/shared-line'
import { LineEdits } from '../../src/services/keys/line-edits'
import { type Programs, withPrograms } from './sdk-programs'
import { connectClient, failure, withCluster } from './support'

afterEach(() => jest.restoreAllMocks())

const CROWD = byTier(200, 2_000)
const CROWD_MS = 300_000
const TTL_MS = 3_000
/** The manual's margin, and a second for polls. */
const MARGIN_MS = 16_000
const SMALL = { partitionBits: 10 }

function kill(cluster: SimulatedCluster, name: string): number {
  cluster.simulation.processes.find((each) => each.name === name)!.kill()
  return cluster.simulation.nowMs
}

/** Lets callers ask for one lock at the same time. Returns the orders of arrival and of holding. */
async function crowd(cluster: SimulatedCluster, clients: CassioClient[], count: number) {
  const edits = jest.spyOn(LineEdits.prototype, 'carryOut')
  const [holders, fences]: [number[], bigint[]] = [[], []]
  const take = async (_: unknown, caller: number) => {
    const held = await clients[caller % clients.length]!.coordination.lead('lock', caller)
    holders.push(caller)
    fences.push(held.fence)
    await held.release()
  }
  await cluster.run(Promise.all(Array.from({ length: count }, take)), CROWD_MS)
  expect(fences.filter((fence, i) => i > 0 && fence <= fences[i - 1]!)).toEqual([])
  expect(await cluster.run(clients[0]!.get('lock', { consistency: 'SERIAL' }))).toBeUndefined()
  const joins = edits.mock.calls.map(([, edit]) => Object(decodeValue(ValueKind.messagePack, edit)))
  const arrivals = new Set(joins.flatMap(({ join }) => (join === undefined ? [] : [join.data])))
  return { holders, arrivals: [...arrivals] }
}

test(
  'lock: a crowd of one client: all get it in the order of their calls',
  async () => {
    await withCluster({ nodes: 3, seed: 1, node: SMALL }, async (cluster) => {
      const { holders } = await crowd(cluster, [await connectClient(cluster)], CROWD)
      expect(holders).toEqual(Array.from({ length: CROWD }, (_, i) => i))
    })
  },
  CROWD_MS,
)

test.each([
  { network: 'a quick network', latencyMs: 0, count: CROWD },
  { network: 'slow links, where joins outlast their attempts', latencyMs: 60, count: 200 },
])(
  'lock: a crowd of many clients, on $network: all get it in the order of arrival',
  async ({ latencyMs, count }) => {
    await withCluster({ nodes: 3, seed: 2, node: SMALL }, async (cluster) => {
      const clients: CassioClient[] = []
      for (let i = 0; i < count / 20; i += 1) {
        clients.push(await connectClient(cluster, { name: `client-${i}` }))
      }
      const link = { latencyMinMs: latencyMs, latencyMaxMs: latencyMs }
      for (const from of latencyMs > 0 ? [0, 1, 2] : []) {
        for (const to of [0, 1, 2]) {
          cluster.simulation.setLink(link, cluster.machine(from), cluster.machine(to))
        }
      }
      await cluster.advance(3_000)
      const { holders, arrivals } = await crowd(cluster, clients, count)
      expect(holders).toEqual(arrivals)
    })
  },
  CROWD_MS,
)

test.each([
  ['lock', (client: CassioClient, options: object) => client.coordination.lock('key', options)],
  ['semaphore', (client, options) => client.coordination.semaphore('key', 1, options)],
])('%s: its holder dies while others keep trying it: it is free in time', async (_, take) => {
  await withCluster({ nodes: 3, seed: 3, node: SMALL }, async (cluster) => {
    const [dead, job] = [
      await connectClient(cluster, { name: 'dead' }),
      await connectClient(cluster),
    ]
    await cluster.run(take(dead, { ttlMs: TTL_MS }))
    const endMs = kill(cluster, 'dead') + TTL_MS + MARGIN_MS
    let held: Held | undefined
    while (held === undefined && cluster.simulation.nowMs < endMs) {
      await cluster.advance(500)
      held = await cluster.run(take(job, { waitMs: 0 }).catch(() => undefined))
    }
    expect(held).toBeDefined()
  })
})

test('lock: a waiter comes shortly before a dead holder is overdue: it gets it in time', async () => {
  await withCluster({ nodes: 3, seed: 4, node: SMALL }, async (cluster) => {
    const [dead, late] = [
      await connectClient(cluster, { name: 'dead' }),
      await connectClient(cluster),
    ]
    await cluster.run(dead.coordination.lock('key', { ttlMs: 10_000 }))
    const diedMs = kill(cluster, 'dead')
    await cluster.advance(24_000)
    await cluster.run(late.coordination.lock('key', { ttlMs: 3_600_000 }))
    expect(cluster.simulation.nowMs - diedMs).toBeLessThan(10_000 + MARGIN_MS)
  })
})

test('lock: a holder dies with 40 waiters: the next live one gets it after one ttlMs', async () => {
  await withCluster({ nodes: 3, seed: 5, node: SMALL }, async (cluster) => {
    const [dead, live] = [
      await connectClient(cluster, { name: 'dead' }),
      await connectClient(cluster),
    ]
    for (let i = 0; i <= 40; i += 1) void dead.coordination.lock('key', { ttlMs: TTL_MS })
    await cluster.advance(500)
    const diedMs = kill(cluster, 'dead')
    await cluster.run(live.coordination.lock('key'))
    expect(cluster.simulation.nowMs - diedMs).toBeLessThan(TTL_MS + 1_500)
  })
})

test('lock: a holder renews by conditional writes while others try: it keeps the lock', async () => {
  await withCluster({ nodes: 3, seed: 6, node: SMALL }, async (cluster) => {
    const { coordination } = await connectClient(cluster)
    const { edit } = SharedLine.prototype
    jest.spyOn(SharedLine.prototype, 'edit').mockImplementation(async function (
      this: SharedLine,
      given,
    ) {
      if (!('beat' in given)) return edit.call(this, given)
      return (await this.change((line) => editLine(line, given))).stamp
    })
    const held = await cluster.run(coordination.lock('key', { ttlMs: TTL_MS }))
    for (let ms = 0; ms < TTL_MS + MARGIN_MS; ms += 5_000) {
      const error = await cluster.run(failure(coordination.lock('key', { waitMs: 5_000 })))
      expect(error.code).toBe('CASSIO_TIMEOUT')
    }
    expect(held.signal.aborted).toBe(false)
  })
})

test('lock: a join comes again with another token: it keeps its place and its fence', async () => {
  await withCluster({ nodes: 1, seed: 7, node: SMALL }, async (cluster) => {
    const client = await connectClient(cluster)
    const edits = jest.spyOn(LineEdits.prototype, 'carryOut')
    const held = await cluster.run(client.coordination.lead('key', 'first'))
    const waiting = client.coordination.lead('key', 'second')
    await cluster.advance(100)
    const [key, join, call] = edits.mock.calls[0]!
    const again = { ...call, token: `${call.token.slice(0, 16)}${'0'.repeat(16)}`, isRepeat: true }
    const node = edits.mock.contexts[0] as LineEdits
    const { stamp } = await cluster.run(node.carryOut(key, join, again))
    expect(BigInt(`0x${stamp!.slice(0, 16)}`)).toBe(held.fence)
    expect(await cluster.run(client.coordination.leader('key'))).toBe('first')
    await cluster.run(held.release().then(() => waiting))
  })
})

test('lock: its line is full: further callers are refused, and the others are served', async () => {
  const node = { ...SMALL, valueBytesMax: 4_096 }
  await withCluster({ nodes: 1, seed: 8, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const first = await cluster.run(client.coordination.lock('key', { ttlMs: TTL_MS }))
    const outcomes = Array.from({ length: 60 }, () =>
      client.coordination.lock('key', { ttlMs: TTL_MS }).then(
        (held) => held.release().then(() => 'served'),
        (error) => error.code,
      ),
    )
    await cluster.advance(2 * TTL_MS)
    const { entries } = (await cluster.run(client.get<LockLine>('key')))!
    await cluster.run(first.release())
    const served = Array(entries.length - 1).fill('served')
    const refused = Array(60 - served.length).fill('CASSIO_VALUE_TOO_LARGE')
    expect(refused.length).toBeGreaterThan(0)
    expect(await cluster.run(Promise.all(outcomes))).toEqual([...served, ...refused])
  })
})

test('leader: it dies with a follower, and the node restarts: it is not named once overdue', () =>
  withPrograms(async ({ cluster, one, two, sleep, cutOff }) => {
    await one.coordination.lead('leader', 'first', { ttlMs: 1_000 })
    one.coordination.lead('leader', 'second', { ttlMs: 600_000 }).catch(() => {})
    await sleep(100)
    cutOff()
    await cluster.restart(0)
    await sleep(17_000)
    expect(await two.coordination.leader('leader')).toBe('second')
    cluster.heal()
  }))

test('lock: its key is deleted or overwritten: the reason of the loss says so', () =>
  withPrograms(async ({ one, two, sleep }) => {
    const held = await Promise.all(
      ['a', 'b'].map((key) => one.coordination.lock(key, { ttlMs: 1_000 })),
    )
    await Promise.all([two.del('a'), two.set('b', 'text')])
    await sleep(1_100)
    expect(held[0]!.signal.reason.message).toMatch(/its key was deleted/)
    expect(held[1]!.signal.reason.message).toMatch(/used for something else/)
  }))

/** Eight members of `two` send heartbeats far more often than `one` gets an answer. */
async function besideHeartbeats({ cluster, sleep }: Programs, join: () => unknown): Promise<void> {
  const link = { latencyMinMs: 200, latencyMaxMs: 200 }
  cluster.simulation.setLink(link, 'one', cluster.machine(0))
  for (let i = 0; i < 8; i += 1) {
    join()
    await sleep(40)
  }
}

test('barrier: a distant party arrives beside the heartbeats of the others: all pass', () =>
  withPrograms(async (programs) => {
    const arrive = ({ coordination }: CassioClient, ttlMs: number) =>
      coordination.barrier('barrier', 9, { ttlMs, waitMs: 5_000 })
    const waits: Promise<void>[] = []
    await besideHeartbeats(programs, () => waits.push(arrive(programs.two, 1_000)))
    await Promise.all([...waits, arrive(programs.one, 30_000)])
  }))

test('workers: a distant program drains them beside their heartbeats: all leave', () =>
  withPrograms(async (programs) => {
    await besideHeartbeats(programs, async () => {
      const worker = await programs.two.coordination.workers('workers').join(0, { ttlMs: 1_000 })
      await worker.asked
      await worker.release()
    })
    expect(await programs.one.coordination.workers('workers').drain({ waitMs: 3_000 })).toBe(8)
  }))

test('barrier: its only party dies, and is restarted after ttlMs: it does not pass alone', () =>
  withPrograms(async ({ cluster, two, sleep }) => {
    const first = await connectClient(cluster, { name: 'first' })
    void first.coordination.barrier('barrier', 2, { ttlMs: 1_000 }).catch(() => {})
    await sleep(50)
    kill(cluster, 'first')
    await sleep(1_200)
    const again = two.coordination.barrier('barrier', 2, { waitMs: 50 })
    await expect(again).rejects.toMatchObject({ code: 'CASSIO_TIMEOUT' })
  }))

test('barrier: a party is left over from a round, and is paused: it waits for the next', () =>
  withPrograms(async ({ one, two, sleep, stall }) => {
    const waits = [1, 2, 3].map(() => one.coordination.barrier('barrier', 2, { ttlMs: 1_000 }))
    await sleep(100)
    const stalled = stall(1_500)
    // The entry of a larger barrier keeps the line alive, and ends no round.
    await two.coordination.barrier('barrier', 9, { waitMs: 1_300 }).catch(() => {})
    await stalled
    await sleep(100)
    await Promise.all([...waits, two.coordination.barrier('barrier', 2, { waitMs: 500 })])
  }))

test('barrier: its rounds end faster than a distant party gets answers: it passes too', () =>
  withPrograms(async ({ cluster, one, two, sleep }) => {
    const link = { latencyMinMs: 100, latencyMaxMs: 100 }
    cluster.simulation.setLink(link, 'one', cluster.machine(0))
    const ending = new AbortController()
    const { signal } = ending
    const loops = [1, 2].map(async () => {
      while (!signal.aborted) {
        await two.coordination.barrier('barrier', 2, { signal }).catch(() => {})
        await sleep(30)
      }
    })
    await one.coordination.barrier('barrier', 2, { waitMs: 2_000 }).finally(() => ending.abort())
    await Promise.all(loops)
  }))
