import type { CassioClient } from '@cassiopeia/client'
import {
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  formatStamp,
  keyHash,
  parseStamp,
  setCellExpiryMs,
  ValueKind,
  WriteMode,
  writeCell,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { type Internal, insideOf } from '../../../../../test/inside'
import { deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { connectClient, withCluster } from '../../node/support'
import { partsOf } from '../transactions/internals'

const LARGE = 'x'.repeat(20_000)
/** Large enough for a value file. */
const SEPARATE = 'x'.repeat(1_000_000)
const KEY = Buffer.from('k')
const DAY_MS = 86_400_000

type Body = (client: CassioClient, timestamp: number, cluster: SimulatedCluster) => Promise<void>

function withClient(nodes: number, body: Body) {
  return withCluster({ nodes, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    await body(client, Math.floor(cluster.clientPorts().clock.wallMs()), cluster)
    await cluster.run(client.disconnect())
  })
}

/** Stores a cell as a coordinator of an earlier version did: a time gets the tag 0. */
async function storeOld(
  cluster: SimulatedCluster,
  nodes: readonly number[],
  timestamp: number | string,
  value: string | undefined,
  expiryMs = 0,
): Promise<void> {
  const bytes = Buffer.from(value ?? '')
  const cell = Buffer.alloc(cellBytes(KEY.length, bytes.length))
  const flags = value === undefined ? CellFlag.tombstone : expiryMs > 0 ? CellFlag.expires : 0
  writeCell(cell, 0, KEY, bytes, flags | CellFlag.clientStamp, value ? ValueKind.text : 0)
  if (expiryMs > 0) setCellExpiryMs(cell, 0, expiryMs)
  parseStamp(timestamp).copy(cell, CELL_STAMP_AT)
  for (const node of nodes) {
    const { local, serial } = partsOf(cluster, node)
    const [partition, hash] = [serial.partitionOf(KEY), keyHash(KEY, 0, KEY.length)]
    local.write(WriteMode.write, cell, 0, partition, hash, { onWritten() {} }, 0)
  }
  await cluster.advance(100)
}

/** Writes each letter through a client of its own, since one client keeps its writes in order. */
async function setTogether(
  cluster: SimulatedCluster,
  letters: string,
  options: { timestamp: string },
): Promise<string[]> {
  const clients: CassioClient[] = []
  for (const _ of letters) clients.push(await connectClient(cluster))
  const receipts = await cluster.run(
    Promise.all(clients.map((each, i) => each.set('k', letters[i], options))),
  )
  await cluster.run(Promise.all(clients.map((each) => each.disconnect())))
  return receipts.map(({ stamp }) => stamp)
}

describe.each([1, 3])('same timestamp: %d nodes', (nodes) => {
  test('the second value wins: ifStamp of the first is refused', async () => {
    await withClient(nodes, (client, timestamp, cluster) =>
      cluster.run(async () => {
        const first = await client.set('k', 'new', { timestamp })
        await client.set('k', 'paid', { timestamp })
        expect((await client.set('k', 'cancelled', { ifStamp: first.stamp })).applied).toBe(false)
        expect(await client.get('k')).toBe('paid')
      }),
    )
  })

  test('a transaction has read the first value: it runs again', async () => {
    await withClient(nodes, async (client, timestamp, cluster) => {
      const redis = await RespClient.dial(cluster)
      await cluster.run(async () => {
        await client.set('k', 'new', { timestamp })
        await redis.ask('WATCH', 'k')
        await client.set('k', 'paid', { timestamp })
        await Promise.all([redis.ask('MULTI'), redis.ask('SET', 'k', 'cancelled')])
        expect(await redis.ask('EXEC')).toBeNull()
      })
    })
  })

  test.each(['time', 'stamp'])('values and a delete with one %s: a mirror follows', async (by) => {
    await withClient(nodes, async (client, time, cluster) => {
      const mirror = client.mirror('k')
      await cluster.run(mirror.ready)
      const { stamp } = await cluster.run(client.set('k', 'a', { timestamp: time }))
      await cluster.advance(500)
      const second = await cluster.run(
        client.set('k', 'b', { timestamp: by === 'time' ? time : stamp }),
      )
      await cluster.advance(500)
      expect(mirror.get('k')).toBe('b')
      await cluster.run(client.del('k', { timestamp: by === 'time' ? time : second.stamp }))
      await cluster.advance(500)
      expect([mirror.get('k'), await cluster.run(client.get('k'))]).toEqual([undefined, undefined])
      await cluster.run(mirror.close())
    })
  })

  test.each(['abc', 'cba'])(
    'concurrent writes %s give one whole stamp: one keeps it',
    async (values) => {
      await withClient(nodes, async (client, time, cluster) => {
        const mirror = client.mirror('k')
        await cluster.run(mirror.ready)
        const timestamp = `${time}-0-1234567812345678`
        const stamps = await setTogether(cluster, values, { timestamp })
        expect(new Set(stamps).size).toBe(3)
        expect(stamps).toContain(timestamp)
        const update = await cluster.run(client.set('k', 'lost', { ifStamp: stamps[1]! }))
        await cluster.advance(500)
        expect([update.applied, mirror.get('k')]).toEqual([false, 'c'])
        await cluster.run(mirror.close())
      })
    },
  )

  test('a smaller value with the stamp of one in a value file: it is superseded', async () => {
    await withClient(nodes, (client, _timestamp, cluster) =>
      cluster.run(async () => {
        const { stamp } = await client.set('k', SEPARATE)
        for (let node = 0; node < nodes; node += 1) {
          const { store } = partsOf(cluster, node)
          await store.compact()
          expect(store.stats().valueFiles).toBe(1)
        }
        const receipt = await client.set('k', 'a', { timestamp: stamp })
        expect(String(await client.get('k')).length).toBe(SEPARATE.length)
        expect(receipt).toMatchObject({ stamp, superseded: true })
      }),
    )
  })

  test('the stamp of an expired value: a repeat stays expired, another value gets a new stamp', async () => {
    await withClient(nodes, async (client, timestamp, cluster) => {
      const { stamp } = await cluster.run(client.set('k', 'a', { timestamp, ttlMs: 100 }))
      await cluster.advance(200)
      await cluster.run(async () => {
        await client.set('k', 'a', { timestamp: stamp, ttlMs: 100 })
        const repeated = await client.get('k')
        await client.set('k', 'b', { timestamp: stamp })
        const { applied } = await client.set('k', 'c', { ifStamp: stamp })
        expect([repeated, applied, await client.get('k')]).toEqual([undefined, false, 'b'])
      })
    })
  })

  test('the stamp of a delete: a repeat keeps it, and a value is superseded', async () => {
    await withClient(nodes, (client, _timestamp, cluster) =>
      cluster.run(async () => {
        const { stamp } = await client.del('k')
        const options = { timestamp: stamp }
        expect(await client.del('k', options)).toMatchObject({ stamp, superseded: false })
        expect(await client.set('k', Buffer.alloc(0), options)).toMatchObject({ superseded: true })
      }),
    )
  })

  test('the same write again: it has the same stamp, and is not superseded', async () => {
    await withClient(nodes, async (client, timestamp, cluster) => {
      const first = await cluster.run(client.set('k', 'a', { timestamp, ttlMs: 5_000 }))
      for (const again of [timestamp, first.stamp]) {
        await cluster.advance(100)
        const receipt = await cluster.run(client.set('k', 'a', { timestamp: again, ttlMs: 5_000 }))
        expect(receipt).toMatchObject({ stamp: first.stamp, superseded: false })
      }
    })
  })
})

test('same timestamp: writes at ONE without a majority: only equal values share a stamp', async () => {
  await withClient(3, async (client, time, cluster) => {
    cluster.partition([
      [0, 1],
      [2, 'client'],
    ])
    await cluster.advance(15_000)
    const options = {
      timestamp: `${time + 15_000}-0-1234567812345678`,
      consistency: 'ONE',
    } as const
    const stamps: string[] = []
    for (const value of 'aba')
      stamps.push((await cluster.run(client.set('k', value, options))).stamp)
    const [a, b, again] = stamps
    expect([a === b, a === again]).toEqual([false, true])
  })
})

test.each([0, 1, 2])(
  'same timestamp: only node %d has the stamp: another value gets another',
  async (node) => {
    await withClient(3, async (client, time, cluster) => {
      const timestamp = `${time}-0-1234567812345679`
      await storeOld(cluster, [node], timestamp, 'a')
      expect((await cluster.run(client.set('k', 'b', { timestamp }))).stamp).not.toBe(timestamp)
    })
  },
)

test.each([
  ['a', true],
  ['b', false],
])('whole stamp: no replica shows the failed write of a: %s keeps it: %s', async (value, keeps) => {
  await withClient(3, async (client, timestamp, cluster) => {
    const stalls = [0, 1, 2].map((node) =>
      jest.spyOn(partsOf(cluster, node).local, 'write').mockReturnValue(undefined),
    )
    const set = client.set('k', 'a', { timestamp, timeoutMs: 500 })
    const { stamp } = await cluster.run(set.catch((error) => error))
    expect(stamp).toBeDefined()
    for (const stall of stalls) stall.mockRestore()
    const receipt = await cluster.run(client.set('k', value, { timestamp: stamp }))
    expect(receipt.stamp === stamp).toBe(keeps)
  })
})

describe('whole stamp: node 2 is cut off', () => {
  async function cutOff(cluster: SimulatedCluster): Promise<void> {
    cluster.heal()
    cluster.partition([[0, 1, 'client'], [2]])
    await cluster.advance(6_000)
  }

  test.each<[string, (timeMs: number) => object]>([
    ['at ONE', () => ({})],
    ['with a time', (timestamp) => ({ timestamp })],
    ['whose stamp was moved', (timeMs) => ({ timestamp: `${timeMs}-0-1234567812345678` })],
  ])('it alone has a write %s: another value gets another stamp', async (_, optionsAt) => {
    await withClient(3, async (client, time, cluster) => {
      cluster.partition([
        [0, 1],
        [2, 'client'],
      ])
      await cluster.advance(6_000)
      const options = { ...optionsAt(time + 6_000), consistency: 'ONE' } as const
      const { stamp } = await cluster.run(client.set('k', 'b', options))
      await cutOff(cluster)
      expect((await cluster.run(client.set('k', 'a', { timestamp: stamp }))).stamp).not.toBe(stamp)
    })
  })

  test('it alone has a failed write: another value gets another stamp, also when repeated', async () => {
    await withClient(3, async (client, _, cluster) => {
      const redis = await RespClient.dial(cluster, 2)
      cluster.partition([[0, 1], [2]])
      await cluster.run(redis.ask('SET', 'k', 'b'))
      const { changed } = partsOf(cluster, 2).serial.readAtHand(KEY, 0)
      const timestamp = formatStamp(Buffer.from(changed, 'hex'), 0)
      await cutOff(cluster)
      const { stamp } = await cluster.run(client.set('k', 'a', { timestamp }))
      expect(stamp).not.toBe(timestamp)
      cluster.heal()
      await cluster.advance(3_000)
      const again = await cluster.run(client.set('k', 'a', { timestamp }))
      expect(again).toMatchObject({ stamp, superseded: false })
    })
  })

  test('stamps of another cluster at ONE: a quorum stores them unchanged, without a wait', async () => {
    await withClient(3, async (client, time, cluster) => {
      await cutOff(cluster)
      const { clock } = cluster.clientPorts()
      const beganMs = clock.monotonicMs()
      for (const last of '89') {
        const stamp = `${time + 6_000}-0-123456781234567${last}`
        const set = client.set('k', last, { timestamp: stamp, consistency: 'ONE' })
        expect(await cluster.run(set)).toMatchObject({ stamp, required: 2 })
      }
      expect(clock.monotonicMs() - beganMs).toBeLessThan(200)
    })
  })

  test.each([
    ['-0-1234567812345678', 'QUORUM', 'INCR k', 'new'],
    ['-0-1234567812345679', 'QUORUM', 'INCR k', 'old'],
    ['-0-1234567812345678', 'QUORUM', 'APPEND k er', 'older'],
    ['', 'ONE', 'INCR k', 'new'],
  ] as const)(
    'a write with TIME%s at %s is overtaken by %s: its receipt stays true',
    async (tag, consistency, command, value) => {
      await withClient(3, async (client, time, cluster) => {
        await cluster.run(client.set('k', 'old'))
        await cutOff(cluster)
        const redis = await RespClient.dial(cluster)
        for (const node of [0, 1]) {
          const { writes } = (insideOf(cluster.node(node)) as Internal).coordinator
          const put = writes.put.bind(writes)
          writes.put = (...args: unknown[]) =>
            redis.ask(...command.split(' ')).then(() => put(...args))
        }
        const options = { timestamp: `${time + 5_000}${tag}`, consistency }
        const { superseded } = await cluster.run(client.set('k', 'new', options))
        cluster.heal()
        await cluster.advance(10_000)
        const found = await cluster.run(client.get('k', { consistency: 'ALL' }))
        expect([found, superseded]).toEqual([value, value !== 'new'])
      })
    },
  )
})

describe('same stamp, from an earlier version', () => {
  test('a large value that nodes remember is deleted: it does not return', async () => {
    await withClient(3, async (client, timestamp, cluster) => {
      await storeOld(cluster, [0, 1, 2], timestamp, LARGE)
      const redis = await RespClient.dial(cluster)
      await cluster.run(redis.ask('WATCH', 'k').then(() => redis.ask('UNWATCH')))
      await storeOld(cluster, [0, 1, 2], timestamp, undefined)
      expect(await cluster.run(client.get('k', { consistency: 'SERIAL' }))).toBeUndefined()
      expect(await cluster.run(redis.ask('APPEND', 'k', 'y'))).toBe(1)
    })
  })

  test.each([0, 1, 2])(
    'node %d lacks the winner: atomic operations build on it',
    async (behind) => {
      await withClient(3, async (client, timestamp, cluster) => {
        await storeOld(cluster, [0, 1, 2], timestamp, 'a')
        await storeOld(cluster, [(behind + 1) % 3, (behind + 2) % 3], timestamp, 'b')
        const redis = await RespClient.dial(cluster, behind)
        await cluster.run(redis.ask('APPEND', 'k', 'c'))
        expect(await cluster.run(client.get('k'))).toBe('bc')
      })
    },
  )

  deepTest('replicas differ only in the expiry: repair makes them equal', async () => {
    await withClient(3, async (client, timestamp, cluster) => {
      await storeOld(cluster, [0, 1, 2], timestamp, 'a', timestamp + DAY_MS)
      await storeOld(cluster, [2], timestamp, 'a', timestamp + 2 * DAY_MS)
      await cluster.advance(15_000)
      await cluster.run(client.repair(), 600_000)
      const expiryOn = (node: number) =>
        partsOf(cluster, node).serial.readAtHand(KEY, timestamp).value.expiryMs - 2 * DAY_MS
      expect([0, 1, 2].map(expiryOn)).toEqual([timestamp, timestamp, timestamp])
    })
  })
})
