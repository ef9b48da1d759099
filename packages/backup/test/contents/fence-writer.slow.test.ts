import { type CassioClient, StoredValue } from '@cassiopeia/client'
import { sleep } from '@cassiopeia/env'
import { connectClient, failure, withCluster } from '../../../kv/test/node/support'
import { type SimulatedCluster, storedList } from '../../../server/src'
import { FenceWriter } from '../../src'

const SECRET = 'the secret of this test cluster'
const DAY_MS = 24 * 3_600_000
const msOf = (stamp: string) => Number.parseInt(stamp, 10)
const savedAt = (ms: number) => ({ fence: BigInt(ms) << 16n, stamp: String(ms) })

function writerOf(cluster: SimulatedCluster, client: CassioClient): FenceWriter {
  const { timers } = cluster.clientPorts('pauses')
  return new FenceWriter(client, (ms) => sleep(timers, ms))
}

describe('fences', () => {
  test('fences: written in each way: lower tokens are refused, and a higher fence stays', () =>
    withCluster({ nodes: 3, seed: 'fences' }, async (cluster) => {
      const client = await connectClient(cluster)
      const fences = writerOf(cluster, client)
      const saved = { fence: 5n, stamp: '1' }
      await cluster.run(async () => {
        const refuses = async (key: string, fence: bigint) =>
          expect((await failure(client.set(key, 'late', { fence }))).code).toBe('CASSIO_FENCED')
        await client.set('newer', 'live', { fence: 9n })
        await client.set('deleted', 'live', { fence: 9n })
        await client.del('deleted', { fence: 9n })
        for (const key of ['new', 'newer', 'deleted']) await fences.set(key, 'saved', saved)
        expect((await fences.set('newer', 'no', saved, { ifAbsent: true })).applied).toBe(false)
        const timestamp = `${msOf((await client.set('clock', '')).stamp)}-7-00000000000000aa`
        await fences.set('stamped', 'saved', saved, { timestamp })
        expect((await client.getEntry('stamped'))!.stamp).toBe(timestamp)
        const staged = client.stage('list')
        await staged.append(new StoredValue('dataType', storedList([Buffer.from('a')])))
        await fences.raise('list', saved)
        expect(await client.has('list')).toBe(false)
        await staged.commit()
        await fences.raise('newer', saved)
        for (const key of ['new', 'stamped', 'list']) await refuses(key, 4n)
        for (const key of ['newer', 'deleted']) await refuses(key, 8n)
        const values = await client.getMany(['new', 'newer', 'deleted', 'stamped'])
        expect(values).toEqual(Array(4).fill('saved'))
        expect((await client.set('new', 'same holder', { fence: 5n })).applied).toBe(true)
      })
    }))

  test.each([
    ['a day', DAY_MS],
    ['two seconds', 2_000],
  ])('fences: from a clock that was %s ahead: new holders get higher tokens', (_, aheadMs) =>
    withCluster({ nodes: 3, seed: 'clocks' }, async (cluster) => {
      const client = await connectClient(cluster)
      const saved = savedAt(msOf((await cluster.run(client.set('clock', ''))).stamp) + aheadMs)
      cluster.kill(2)
      await cluster.run(writerOf(cluster, client).set('config', 'saved', saved))
      await cluster.run(cluster.restart(2))
      for (const index of [0, 1]) {
        cluster.powerCut(index)
        await cluster.run(cluster.restart(index))
      }
      await cluster.advance(3_000)
      await cluster.run(async () => {
        for (let i = 0; i < 6; i += 1) {
          const held = await client.coordination.lock(`lock ${i}`)
          expect(held.fence).toBeGreaterThan(saved.fence)
          await held.release()
        }
        const lease = await client.lease('web', { ttlMs: 10_000 })
        expect(lease.fence).toBeGreaterThan(saved.fence)
        await lease.release()
      })
    }),
  )

  test('fences: from a clock that was far ahead, at once or in steps: refused', () =>
    withCluster({ nodes: 3, seed: 'far ahead' }, async (cluster) => {
      const client = await connectClient(cluster)
      const stampMs = async () => msOf((await cluster.run(client.set('clock', ''))).stamp)
      const nowMs = await stampMs()
      const fences = writerOf(cluster, client)
      await cluster.run(fences.passTime(nowMs + DAY_MS))
      const timestamp = `${nowMs + DAY_MS}-7-00000000000000aa`
      for (const ms of [nowMs + 2 * DAY_MS, 2 ** 48 - 1]) {
        for (const options of [{}, { timestamp }]) {
          const error = await failure(cluster.run(fences.set('key', 1, savedAt(ms), options)))
          expect([error.code, error.message]).toEqual([
            'CASSIO_REFUSED',
            expect.stringMatching(/ahead of this cluster's/),
          ])
        }
      }
      expect(await cluster.run(client.has('key'))).toBe(false)
      expect(await stampMs()).toBeLessThan(nowMs + DAY_MS + 60_000)
    }))

  test('fences: a number of the user: the stamps stay where they are', () =>
    withCluster({ nodes: 1, seed: 'own numbers' }, async (cluster) => {
      const client = await connectClient(cluster)
      const { stamp } = await cluster.run(client.set('clock', ''))
      const saved = { fence: 2n ** 64n - 1n, stamp }
      const receipt = await cluster.run(writerOf(cluster, client).set('config', 'saved', saved))
      expect(msOf(receipt.stamp) - msOf(stamp)).toBeLessThan(1_000)
    }))

  test('fences: from a clock that was ahead, and the user is not root: refused', () =>
    withCluster({ nodes: 1, seed: 'not root', node: { secret: SECRET } }, async (cluster) => {
      const root = await connectClient(cluster, { secret: SECRET })
      const tls = { ca: await cluster.ca() }
      const password = 'a long enough password'
      await cluster.run(root.access.addUser('app', { password }))
      await cluster.run(root.access.grant('app', { kind: 'read', prefix: '' }))
      await cluster.run(root.access.grant('app', { kind: 'write', prefix: '' }))
      const client = await connectClient(cluster, { user: 'app', password, tls })
      const nowMs = msOf((await cluster.run(client.set('clock', ''))).stamp)
      const fences = writerOf(cluster, client)
      await cluster.run(fences.set('recent', 'saved', savedAt(nowMs)))
      const error = await failure(cluster.run(fences.set('ahead', 'x', savedAt(nowMs + DAY_MS))))
      expect(error).toMatchObject({
        code: 'CASSIO_FORBIDDEN',
        message: expect.stringMatching(/clock is .* behind/),
      })
      expect(await cluster.run(root.has('ahead'))).toBe(false)
    }))
})
