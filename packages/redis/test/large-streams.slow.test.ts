import { deepTest } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import { expectAnswers, RespClient } from './resp-client'

type Batch = [[string, [string, string[]][]]]

describe('resp: large streams', () => {
  // Two of the five nodes have no replica, and must fetch every element.
  deepTest(
    'resp: workers at five nodes wait for entries of a large stream: each goes to one',
    async () => {
      await withCluster(
        { nodes: 5, seed: 1, node: { smallCollectionBytesMax: 0 } },
        async (cluster) => {
          const source = await RespClient.dial(cluster, 1)
          await cluster.run(source.ask('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM'))
          const taken: string[] = []
          const work = async (node: number) => {
            const worker = await RespClient.dial(cluster, node)
            const words = [
              'GROUP',
              'g',
              `w${node}`,
              'COUNT',
              30,
              'BLOCK',
              2_000,
              'STREAMS',
              's',
              '>',
            ]
            for (;;) {
              const batch = (await worker.ask('XREADGROUP', ...words)) as Batch | null
              if (batch === null) return
              const ids = batch[0][1].map(([id]) => id)
              taken.push(...ids)
              expect(await worker.ask('XACK', 's', 'g', ...ids)).toBe(ids.length)
              expect(await worker.ask('XDEL', 's', ...ids)).toBe(ids.length)
            }
          }
          const workers = [0, 1, 2, 3, 4].map(work)
          const reader = await RespClient.dial(cluster, 3)
          await cluster.run(reader.ask('XADD', 'other', '1-1', 'a', 'b'))
          const waiting = reader.ask('XREAD', 'BLOCK', 0, 'STREAMS', 'other', '$')
          await cluster.advance(200)
          const script = `local ids = {}
        for i = 1, 150 do ids[i] = redis.call('XADD', KEYS[1], '*', 'n', i) end
        return ids`
          const added: string[] = []
          for (let i = 0; i < 3; i += 1) {
            added.push(...((await cluster.run(source.ask('EVAL', script, 1, 's'))) as string[]))
            await cluster.advance(100 * i)
          }
          await cluster.run(source.ask('XADD', 'other', '2-1', 'c', 'd'))
          expect(await cluster.run(waiting)).toEqual([['other', [['2-1', ['c', 'd']]]]])
          await cluster.run(Promise.all(workers))
          expect(taken.toSorted()).toEqual(added.toSorted())
          await expectAnswers(cluster, source, [
            ['XPENDING s g', [0, null, null, null]],
            ['XLEN s', 0],
          ])
          const blocked = reader.ask(
            'XREADGROUP',
            'GROUP',
            'g',
            'w',
            'BLOCK',
            0,
            'STREAMS',
            's',
            '>',
          )
          await cluster.advance(200)
          await cluster.run(source.ask('XGROUP', 'DESTROY', 's', 'g'))
          expect(await cluster.run(blocked)).toHaveProperty(
            'message',
            expect.stringMatching(/^NOGROUP/),
          )
        },
      )
    },
  )

  test('resp: MAXLEN ~ on a stream above 4 MiB: keeps all entries that it allows', async () => {
    await withCluster({ nodes: 1, seed: 2 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const large = 'x'.repeat(1_000_000)
      for (let i = 1; i <= 6; i += 1) {
        await cluster.run(client.ask('XADD', 'x', 'MAXLEN', '~', 100, i, 'f', large))
      }
      await expectAnswers(cluster, client, [
        ['XLEN x', 6],
        ['XTRIM x MAXLEN 1', 5],
        ['XRANGE x - +', [['6-0', ['f', large]]]],
      ])
    })
  })
})
