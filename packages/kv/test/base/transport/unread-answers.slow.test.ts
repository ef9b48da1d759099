import { encodeCall, MessageType } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepOnly, deepTest } from '../../../../../test/tiers'
import { encodeRequest, errorText, RespClient } from '../../../../redis/test/resp-client'
import { PAGE_BYTES_MAX } from '../../../src/replication/replica/page-reader'
import { connectClient, withCluster } from '../../node/support'
import { WireClient } from '../../node/wire-client'

const VALUE_BYTES = 200_000
const ANSWER_BYTES_MAX = 2_000_000
const DEAF = 12
/** A node's clients may have this much unread, each of them as much. */
const node = {
  answerBytesMax: ANSWER_BYTES_MAX,
  outputPauseBytes: 500_000,
  frameTimeoutMs: 1_000,
}

/** Lets time pass, and sees that the node keeps within its room. */
async function advance(cluster: SimulatedCluster, ms: number): Promise<void> {
  for (let i = 0; i < ms; i += 100) {
    await cluster.advance(100)
    expect(cluster.node(0).context.transport.outputBudget.bytes).toBeLessThanOrEqual(
      ANSWER_BYTES_MAX,
    )
  }
}

async function fill(cluster: SimulatedCluster): Promise<void> {
  const client = await connectClient(cluster)
  await cluster.run(client.set('large', Buffer.alloc(VALUE_BYTES, 'x')))
  await cluster.run(client.disconnect())
}

// 100 connections that asked for 200 values of 1 MB each took a node from 143 MB to 6.2 GB.
describe.each([1, 3])('unread answers, %d nodes', (nodes) => {
  // Only GET alone goes the short way; other commands hold what they have found for a while.
  test.each([
    ['GET', 21],
    ['GETEX', 21],
    ...deepOnly<[string, number]>(['GETEX', 22], ['GETEX', 23]),
  ])(
    'many Redis clients, %s, seed %d: stay within the budget, and are dropped when others need it',
    async (command, seed) => {
      await withCluster({ nodes, seed, node }, async (cluster) => {
        await fill(cluster)
        const deaf: RespClient[] = []
        for (let i = 0; i < DEAF; i += 1) {
          const client = await RespClient.dial(cluster, 0, `deaf-${i}`)
          client.pause()
          client.write(Buffer.concat(Array(50).fill(encodeRequest([command, 'large']))))
          deaf.push(client)
        }
        await advance(cluster, 1_000)
        const other = await RespClient.dial(cluster)
        for (let i = 0; i < 5; i += 1) {
          expect(await cluster.run(other.ask('GET', 'large'))).toHaveLength(VALUE_BYTES)
        }
        await advance(cluster, 10_000)
        for (const client of deaf) client.resume()
        await cluster.simulation.runUntil(() => deaf.every(({ closed }) => closed), 5_000)
        expect(cluster.node(0).context.transport.outputBudget.bytes).toBe(0)
      })
    },
  )

  test('many SDK clients: stay within the budget in the same way', async () => {
    await withCluster({ nodes, seed: 22, node }, async (cluster) => {
      await fill(cluster)
      const deaf: WireClient[] = []
      for (let i = 0; i < DEAF; i += 1) {
        const name = `deaf-${i}`
        const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!, {
          name,
        })
        wire.pause()
        for (let id = 0; id < 50; id += 1)
          wire.get(id, 'large', { deadline: wire.deadline(90_000) })
        for (let id = 50; id < 60; id += 1) {
          wire.call(id, 'scan', { partition: 0, limit: 10, level: 'ONE', keysOnly: false })
        }
        deaf.push(wire)
      }
      await advance(cluster, 1_000)
      const other = await connectClient(cluster, { name: 'other' })
      for (let i = 0; i < 5; i += 1) {
        expect(await cluster.run(other.get<Buffer>('large'))).toHaveLength(VALUE_BYTES)
      }
      await advance(cluster, 10_000)
      for (const wire of deaf) wire.resume()
      await cluster.simulation.runUntil(() => deaf.every(({ closed }) => closed), 5_000)
      await cluster.run(other.disconnect())
      expect(cluster.node(0).context.transport.outputBudget.bytes).toBe(0)
    })
  })

  // A page takes its room while it is read: one client had up to 256 of them at a time.
  deepTest.each(['scan', 'scan-by-key'] as const)(
    'many concurrent pages, %s: only as many are read as fit the budget',
    async (method) => {
      await withCluster({ nodes, seed: 25, node }, async (cluster) => {
        await fill(cluster)
        const server = cluster.node(0)
        const serve = server.onClientCall.bind(server)
        let reading = 0
        let readingMost = 0
        jest.spyOn(server, 'onClientCall').mockImplementation(async (...call) => {
          reading += 1
          readingMost = Math.max(readingMost, reading)
          return serve(...call).finally(() => {
            reading -= 1
          })
        })
        const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!)
        const params = { partition: 0, limit: 10, level: 'ONE', keysOnly: false }
        for (let id = 0; id < 20; id += 1) {
          wire.writer.write(MessageType.CALL, encodeCall(id, wire.deadline(), method, params))
        }
        wire.flush()
        for (let id = 0; id < 20; id += 1) expect(await wire.answer(id)).toMatch(/^result/)
        expect(readingMost * PAGE_BYTES_MAX).toBeLessThanOrEqual(ANSWER_BYTES_MAX)
      })
    },
  )

  test('many clients that read late: each gets all that it asked for, in order', async () => {
    await withCluster({ nodes, seed: 23, node }, async (cluster) => {
      const names = Array.from({ length: 20 }, (_, i) => `k${i}`)
      const first = await RespClient.dial(cluster)
      const textOf = (name: string) => name.repeat(50_000)
      await cluster.run(first.ask('MSET', ...names.flatMap((name) => [name, textOf(name)])))
      const clients = await Promise.all(
        Array.from({ length: 10 }, (_, i) => RespClient.dial(cluster, 0, `late-${i}`)),
      )
      const request = Buffer.concat(names.map((name) => encodeRequest(['GET', name])))
      for (const client of clients) {
        client.pause()
        client.write(request)
      }
      await advance(cluster, 1_000)
      for (const client of clients) client.resume()
      const texts = names.map(textOf)
      const answers = clients.map((client) => Promise.all(names.map(() => client.next())))
      for (const each of await cluster.run(Promise.all(answers))) expect(each).toEqual(texts)
      expect(cluster.node(0).context.transport.outputBudget.bytes).toBe(0)
    })
  })

  test('answers with many values: refused while they do not fit the budget', async () => {
    await withCluster({ nodes, seed: 24, node }, async (cluster) => {
      await fill(cluster)
      const request = ['MGET', ...Array<string>(3).fill('large')]
      const deaf = await Promise.all(
        Array.from({ length: DEAF }, (_, i) => RespClient.dial(cluster, 0, `deaf-${i}`)),
      )
      for (const client of deaf) {
        client.pause()
        client.write(Buffer.concat([encodeRequest(request), encodeRequest(request)]))
      }
      await advance(cluster, 1_000)
      const other = await RespClient.dial(cluster)
      expect(errorText(await cluster.run(other.ask(...request)))).toMatch(
        /^TRYAGAIN CASSIO_OVERLOADED/,
      )
      for (const client of deaf) client.destroy()
      await advance(cluster, 1_000)
      expect(await cluster.run(other.ask(...request))).toHaveLength(3)
    })
  })
})
