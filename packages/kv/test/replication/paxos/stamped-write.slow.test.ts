import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from '../../node/support'
import { partsOf } from '../transactions/internals'

const KEY = Buffer.from('k')
const NO_DEADLINE = Number.MAX_SAFE_INTEGER

test.each(['QUORUM', 'ALL'] as const)(
  'own timestamp: the key is busy and has a newer version: superseded at %s, without a timeout',
  async (consistency) => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const timestamp = Math.floor(cluster.clientPorts().clock.wallMs())
      await cluster.advance(10)
      let count = 0
      let isOver = false
      const counting = (async () => {
        for (; !isOver; count += 1) await client.increment('k')
      })()
      await cluster.advance(500)
      const before = count
      const receipt = await cluster.run(client.set('k', 'late', { timestamp, consistency }))
      isOver = true
      // Each further attempt would pause for longer than several increments take.
      expect(count - before).toBeLessThan(10)
      await cluster.run(counting)
      expect(receipt.superseded).toBe(true)
      expect(Number(await cluster.run(client.get('k')))).toBe(count)
      await cluster.run(client.disconnect())
    })
  },
)

test.each([
  ['QUORUM', 100, 2],
  ['ALL', 20, 5],
] as const)(
  'own timestamp: a stream of writes at %s, each %d ms old, follows increments: it takes effect',
  async (consistency, ageMs, everyMs) => {
    await withCluster({ nodes: 3, seed: 3, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const { clock } = cluster.clientPorts()
      const writes: Promise<unknown>[] = []
      await cluster.run(async () => {
        for (let i = 0; i < 50; i += 1) await client.increment('k')
        for (let i = 0; i < 200; i += 1) {
          const timestamp = Math.floor(clock.wallMs()) - ageMs
          writes.push(client.set('k', i, { timestamp, consistency }))
          await cluster.simulation.sleep(everyMs)
        }
        await Promise.all(writes)
      })
      expect(await cluster.run(client.get('k'))).toBe(199)
      await cluster.run(client.disconnect())
    })
  },
)

describe('own timestamp: the promised round never comes', () => {
  /** Returns a timestamp between the key's cell and the ballot that its replicas have promised. */
  async function promiseRound(cluster: SimulatedCluster): Promise<number> {
    const round = (node: number) => {
      const { serial } = partsOf(cluster, node)
      return cluster.run(
        serial.run(KEY, () => ({ result: null }), NO_DEADLINE, { mayRepeat: true }),
      )
    }
    await cluster.advance(2_000)
    // The key is busy on every node.
    for (const node of [0, 1, 2]) for (let i = 0; i < 5; i += 1) await round(node)
    // The last round uses a ballot from before this time, and promises one after it.
    await cluster.advance(50)
    const timestamp = Math.floor(cluster.clientPorts().clock.wallMs())
    await cluster.advance(50)
    await round(2)
    // The spare replica gets that promise later, and would take the write.
    await cluster.advance(50)
    return timestamp
  }

  test('superseded, and no promise stays', async () => {
    await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const timestamp = await promiseRound(cluster)
      const receipt = await cluster.run(client.set('k', 'late', { timestamp, timeoutMs: 2_000 }))
      expect(receipt.superseded).toBe(true)
      expect(await cluster.run(client.get('k'))).toBeUndefined()
      await cluster.advance(100)
      const promises = [0, 1, 2].map((node) => partsOf(cluster, node).local.promises.size)
      expect(promises).toEqual([0, 0, 0])
      await cluster.run(client.disconnect())
    })
  })

  test("the client's next write has a later timestamp: it takes effect", async () => {
    await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const timestamp = await promiseRound(cluster)
      const late = client.set('k', 'late', { timestamp })
      const next = client.set('k', 'next', { timestamp: timestamp + 100 })
      const receipts = await cluster.run(Promise.all([late, next]))
      expect(receipts.map(({ superseded }) => superseded)).toEqual([true, false])
      expect(await cluster.run(client.get('k'))).toBe('next')
      await cluster.run(client.disconnect())
    })
  })
})

test('own timestamp: writes that never pause: a read waits only for the earlier ones', async () => {
  await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const timestamp = Math.floor(cluster.clientPorts().clock.wallMs())
    let count = 0
    let isRead = false
    const write = async () => {
      while (!isRead && count < 500) {
        count += 1
        await client.set('k', count, { timestamp: timestamp + count })
      }
    }
    const writers = Array.from({ length: 8 }, write)
    const read = await cluster.run(client.get('k'))
    isRead = true
    expect(read).toBeGreaterThanOrEqual(8)
    expect(count).toBeLessThan(100)
    await cluster.run(Promise.all(writers))
    await cluster.run(client.disconnect())
  })
})

test('own timestamp: only a lock keeps the write out: it is written afterwards', async () => {
  await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const { serial } = partsOf(cluster, 0)
    const transaction = serial.newToken()
    const setLock = (lock: object | null) => {
      const options = { mayRepeat: true, transaction, comesBack: lock !== null }
      const operation = () => ({ result: null, lock })
      return cluster.run(serial.run(KEY, operation, NO_DEADLINE, options))
    }
    await setLock({ transaction, recordKey: Buffer.from('record') })
    await cluster.advance(20)
    const timestamp = Math.floor(cluster.clientPorts().clock.wallMs())
    const write = client.set('k', 'newest', { timestamp })
    await cluster.advance(10)
    await setLock(null)
    expect((await cluster.run(write)).superseded).toBe(false)
    expect(await cluster.run(client.get('k'))).toBe('newest')
    await cluster.run(client.disconnect())
  })
})
