import type { SimulatedCluster } from '@cassiopeia/server'
import { seeds } from '../../../test/seed'
import { byTier } from '../../../test/tiers'
import { ReservedTime } from '../../kv/src/base/clock/reserved-time'
import { connectClient, keyHeldBy, withCluster } from '../../kv/test/node/support'
import { encodeRequest, RespClient } from './resp-client'

/** Writes whose only replica is the node that is asked take a way of their own. */
describe('lone node', () => {
  test('lone node: the disk stalls: a write times out as unknown, and others continue later', async () => {
    await withCluster({ nodes: 1, seed: 1, node: { respTimeoutMs: 300 } }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      expect(await cluster.run(client.ask('SET', 'a', 1))).toBe('OK')
      // By then the node has written its spare file, which would keep the disk busy for minutes.
      await cluster.advance(1_000)
      cluster.machine(0).disk.faults.slowFactor = 100_000
      const answers = [client.ask('SET', 'a', 2), client.ask('SET', 'b', 2)]
      await cluster.advance(250)
      expect(client.received).toBe('+OK\r\n'.length)
      for (const answer of await cluster.run(Promise.all(answers), 200)) {
        expect((answer as Error).message).toMatch(/^ERR CASSIO_TIMEOUT/)
      }
      cluster.machine(0).disk.faults.slowFactor = 1
      // As long as a call may take that was begun before: one that reserves stamps, for example.
      await cluster.advance(300_000)
      expect(await cluster.run(client.ask('SET', 'b', 3))).toBe('OK')
      expect(await cluster.run(client.ask('MGET', 'a', 'b'))).toEqual(['2', '3'])
    })
  })

  test('lone node: no disk space to reserve stamps: waiting writes are refused immediately', async () => {
    await withCluster({ nodes: 1, seed: 4 }, async (cluster) => {
      const sdk = await connectClient(cluster)
      const timestamp = cluster.machine(0).ports.clock.wallMs() + 5_000
      await cluster.run(sdk.set('a', 'from the future', { timestamp }))
      // Some file systems need room even to overwrite what is there.
      const { disk } = cluster.machine(0).ports
      const extend = jest.spyOn(ReservedTime.prototype, 'extend').mockImplementation(async () => {
        await disk.freeBytes('/')
        throw Object.assign(new Error('ENOSPC'), { code: 'ENOSPC' })
      })
      // The first one learns of the newer version, above which all others are stamped.
      for (const key of ['a', 'b']) {
        const redis = await RespClient.dial(cluster)
        const answer = await cluster.run(redis.ask('SET', key, 1), 100)
        expect((answer as Error).message).toMatch(/^ERR CASSIO_DISK_FULL/)
      }
      extend.mockRestore()
      await cluster.run(sdk.disconnect())
    })
  })

  test('lone node: a newer version is stored: the write is stamped above it', async () => {
    await withCluster({ nodes: 1, seed: 2 }, async (cluster) => {
      const sdk = await connectClient(cluster)
      const redis = await RespClient.dial(cluster)
      const timestamp = cluster.machine(0).ports.clock.wallMs() + 200
      await cluster.run(sdk.set('a', 'from the future', { timestamp }))
      expect(await cluster.run(redis.ask('SET', 'a', 'now'))).toBe('OK')
      expect(await cluster.run(sdk.get('a'))).toBe('now')
      await cluster.run(sdk.disconnect())
    })
  })

  test('lone node: it stops: waiting requests get an error', async () => {
    await withCluster({ nodes: 1, seed: 3 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('PING'))
      cluster.machine(0).disk.faults.slowFactor = 100_000
      const answer = client.ask('SET', 'a', 1)
      await cluster.advance(1)
      const closed = cluster.node(0).close()
      expect(((await cluster.run(answer)) as Error).message).toMatch(/CASSIO_CLOSED|closed/)
      await cluster.run(closed)
    })
  })

  test.each(seeds(byTier(1, 6)))(
    'lone node: pipelines of any size, memtables that are flushed, kills: what was acknowledged is there (seed %d)',
    async (seed) => {
      const node = {
        memtableBytes: 16 * 1024,
        memoryBytesMax: 2 * 1024 * 1024,
        segmentBytes: 65_536,
      }
      await withCluster({ nodes: 1, seed, node }, async (cluster) => {
        const random = cluster.simulation.random('workload')
        const acked = new Map<string, number>()
        let last = 0
        for (let life = 0; life < byTier(2, 4); life += 1) {
          const work = Array.from({ length: 4 }, async (_, connection) => {
            const client = await RespClient.dial(cluster, 0, `redis-${connection}`)
            while (!client.closed) {
              const written = Array.from({ length: 1 + random.below(20) }, () => {
                last += 1
                return { key: `${connection}-${random.below(60)}`, value: last }
              })
              const bytes = written.map(({ key, value }) =>
                encodeRequest(['SET', key, `${value}:`.padEnd(random.below(600), 'x')]),
              )
              client.write(Buffer.concat(bytes))
              for (const { key, value } of written) {
                if ((await client.next()) === 'OK') acked.set(key, value)
              }
            }
          })
          await cluster.advance(200 + random.below(600))
          cluster.kill(0)
          await cluster.run(Promise.all(work))
          await cluster.run(cluster.restart(0))
          await expectAcknowledged(cluster, acked)
        }
        expect(acked.size).toBeGreaterThan(100)
        expect(last).toBeGreaterThan(1_000)
      })
    },
  )
})

/** Of each key, what is read is what was acknowledged last, or a later write whose answer was lost. */
async function expectAcknowledged(
  cluster: SimulatedCluster,
  acked: ReadonlyMap<string, number>,
): Promise<void> {
  const client = await RespClient.dial(cluster, 0, 'reader')
  for (const [key, value] of acked) {
    const found = Number(String(await cluster.run(client.ask('GET', key))).split(':')[0])
    expect(found).toBeGreaterThanOrEqual(value)
  }
  client.destroy()
}

/** One node of several is the only replica of a key where there is one replica of each. */
test('single replica: a write waits for the disk while many others pass: its bytes stay intact', async () => {
  const node = { replicationFactor: 1, respTimeoutMs: 600_000 }
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    const sdk = await connectClient(cluster)
    const address = cluster.contactPoints[0]!
    const own = keyHeldBy(sdk, address)
    const others = Array.from({ length: 1_000 }, (_, i) => `other-${i}`).filter(
      (key) => !sdk.where(key).replicas.some((replica) => replica.address === address),
    )
    const one = await RespClient.dial(cluster, 0, 'redis-1')
    // The node reserves stamps for its first write, which would wait for the disk, too.
    expect(await cluster.run(one.ask('SET', own, 'first'))).toBe('OK')
    const timestamp = cluster.machine(0).ports.clock.wallMs() + 200
    await cluster.run(sdk.set(own, 'from the future', { timestamp }))
    cluster.machine(0).disk.faults.slowFactor = 20_000
    const answer = one.ask('SET', own, 'now')
    await cluster.advance(2)
    const two = await RespClient.dial(cluster, 0, 'redis-2')
    // Otherwise its pipelines would be transactions, whose record may lie on the slow disk.
    await cluster.run(two.ask('CASSIO.CONSISTENCY', 'ONE'))
    for (let round = 0; round < 3; round += 1) {
      const bytes = others.map((key) => encodeRequest(['SET', key, `${round}`.padEnd(500, 'x')]))
      two.write(Buffer.concat(bytes))
      await cluster.run(Promise.all(others.map(() => two.next())))
    }
    expect(one.received).toBe('+OK\r\n'.length)
    cluster.machine(0).disk.faults.slowFactor = 1
    expect(await cluster.run(answer, 500_000)).toBe('OK')
    expect(await cluster.run(sdk.get(own))).toBe('now')
    await cluster.run(sdk.disconnect())
  })
})
