import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../test/tiers'
import { RespClient } from '../../../redis/test/resp-client'
import { PeerCalls } from '../../src/base/transport/peer-calls'
import { connectClient, withCluster } from './support'

const node = { partitionBits: 10, antiEntropy: false }

afterEach(() => jest.restoreAllMocks())

/** Returns how many calls of these methods all nodes make during some work. */
async function callsDuring(methods: RegExp, work: () => Promise<unknown>): Promise<number> {
  const call = jest.spyOn(PeerCalls.prototype, 'call')
  await work()
  const count = call.mock.calls.filter(([, method]) => methods.test(method)).length
  call.mockRestore()
  return count
}

function idlePolls(cluster: SimulatedCluster): Promise<number> {
  return callsDuring(/poll|changes/, () => cluster.advance(4_000))
}

describe('fan-out', () => {
  test.each([4, 12])(
    'fan-out: %d nodes: a watch of one key and PUBLISH cost the same',
    async (nodes) => {
      await withCluster({ nodes, node }, async (cluster) => {
        const client = await connectClient(cluster)
        const replicas = client.where('k').replicas.map(({ address }) => address)
        const other = cluster.contactPoints.findIndex((address) => !replicas.includes(address))
        const { watches } = cluster.node(other)
        const watcher = await cluster.run(watches.open({ key: Buffer.from('k') }))
        await cluster.advance(1_000)
        // Each of three replicas is polled every 2 s.
        expect(await idlePolls(cluster)).toBe(6)
        expect(watches.textOf(watcher.take().cursor)).toHaveLength(66)

        const publisher = await RespClient.dial(cluster, 0)
        const subscriber = await RespClient.dial(cluster, 1)
        const callsFor = (from: RespClient, ...command: string[]) =>
          callsDuring(/publish|subscribe/, () => cluster.run(from.ask(...command)))
        const publish = () => callsFor(publisher, 'PUBLISH', 'news', 'hello')
        expect([await publish(), await callsFor(publisher, 'PUBSUB', 'NUMPAT')]).toEqual([0, 0])
        expect(await callsFor(subscriber, 'SUBSCRIBE', 'other')).toBe(nodes - 1)
        expect([await publish(), await callsFor(publisher, 'PUBSUB', 'NUMPAT')]).toEqual([1, 1])
        await cluster.run(subscriber.ask('UNSUBSCRIBE'))
        expect([await publish(), await publish()]).toEqual([1, 0])
        // Only the publisher has had a new promise.
        expect(await callsFor(subscriber, 'SUBSCRIBE', 'other')).toBe(1)
      })
    },
  )

  deepTest('fan-out: 1,000 idle watches: one poll for each pair of nodes', async () => {
    await withCluster({ nodes: 4, node }, async (cluster) => {
      const open = (_: unknown, i: number) =>
        cluster.node(i % 4).watches.open({ prefix: Buffer.from(`${i}/`) })
      await cluster.run(Promise.all(Array.from({ length: 1_000 }, open)))
      await cluster.advance(1_000)
      expect(await idlePolls(cluster)).toBe(4 * 3 * 2)
    })
  })

  test('fan-out: the feature level rises: watches, cursors and subscribers go on', async () => {
    const options = { nodes: 5, node: { ...node, featureLevelMax: FEATURE_LEVEL_MIN } }
    await withCluster(options, async (cluster) => {
      const free = { featureLevelMax: FEATURE_LEVEL_MAX }
      for (const index of [0, 1, 2, 3]) await cluster.run(cluster.restart(index, free))
      await cluster.advance(3_000)
      const client = await connectClient(cluster)
      const values = async (options: object, count: number) => {
        const found: unknown[] = []
        for await (const event of client.watch(options)) {
          if (found.push(event.type === 'set' ? event.value : event.type) === count) break
        }
        return found
      }
      const filters = [{ key: 'k' }, { prefix: 'k' }]
      const watched = filters.map((filter) => values(filter, 41))
      const firsts = filters.map((filter) => client.watch(filter).next())
      const subscriber = await RespClient.dial(cluster, 0)
      const publisher = await RespClient.dial(cluster, 1)
      await cluster.run(subscriber.ask('SUBSCRIBE', 'news'))
      await cluster.advance(500)

      const numbers = Array.from({ length: 41 }, (_, i) => i)
      for (const i of numbers) {
        // An orderly stop, since a kill would disconnect the subscriber.
        if (i === 1) await cluster.run(cluster.node(4).close())
        if (i === 1) await cluster.run(cluster.restart(4, free))
        await cluster.run(client.set('k', i))
        expect(await cluster.run(publisher.ask('PUBLISH', 'news', i))).toBe(1)
        expect(await cluster.run(subscriber.next())).toEqual(['message', 'news', `${i}`])
        await cluster.advance(200)
      }
      expect(cluster.node(0).featureLevel).toBe(FEATURE_LEVEL_MAX)
      expect(await cluster.run(Promise.all(watched))).toEqual([numbers, numbers])
      for (const [i, filter] of filters.entries()) {
        const from = (await firsts[i]!).value!.cursor
        const again = await cluster.run(values({ ...filter, from }, 40))
        expect([numbers.slice(0, 40), numbers.slice(1)]).toContainEqual(again)
      }
      expect(await callsDuring(/changes/, () => cluster.advance(4_000))).toBe(0)
    })
  })
})
