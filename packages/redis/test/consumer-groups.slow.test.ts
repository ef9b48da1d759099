import { withCluster } from '../../kv/test/node/support'
import { expectAnswers, RespClient } from './resp-client'

type Batch = [[string, [string, string[]][]]]

describe('resp: consumer groups', () => {
  test('resp: a group hands out entries, and tracks pending ones by consumer', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        [
          'XGROUP CREATE s g $',
          'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the ' +
            'MKSTREAM option to create an empty stream automatically.',
        ],
        ['XGROUP CREATE s g $ MKSTREAM', 'OK'],
        ['XGROUP CREATE s g 0', 'BUSYGROUP Consumer Group name already exists'],
        ['XADD s 1-1 job a', '1-1'],
        ['XADD s 1-2 job b', '1-2'],
        [
          'XREADGROUP GROUP none w STREAMS s >',
          "NOGROUP No such key 's' or consumer group 'none' in XREADGROUP with GROUP option",
        ],
        ['XREADGROUP GROUP g ann COUNT 1 STREAMS s >', [['s', [['1-1', ['job', 'a']]]]]],
        ['XREADGROUP GROUP g bob STREAMS s >', [['s', [['1-2', ['job', 'b']]]]]],
        ['XREADGROUP GROUP g bob STREAMS s >', null],
        ['XREADGROUP GROUP g ann STREAMS s 0', [['s', [['1-1', ['job', 'a']]]]]],
        [
          'XPENDING s g',
          [
            2,
            '1-1',
            '1-2',
            [
              ['ann', '1'],
              ['bob', '1'],
            ],
          ],
        ],
        ['XCLAIM s g bob 0 1-1 JUSTID', ['1-1']],
        ['XPENDING s g', [2, '1-1', '1-2', [['bob', '2']]]],
        ['XACK s g 1-1 1-1 9', 1],
        ['XDEL s 1-2', 1],
        ['XREADGROUP GROUP g bob STREAMS s 0', [['s', [['1-2', null]]]]],
        ['XAUTOCLAIM s g ann 0 -', ['0-0', [], ['1-2']]],
        ['XPENDING s g', [0, null, null, null]],
        ['XGROUP DELCONSUMER s g bob', 0],
        ['XADD s 2 job c', '2-0'],
        ['MULTI', 'OK'],
        ['XREADGROUP GROUP g ann BLOCK 0 STREAMS s >', 'QUEUED'],
        ['XREADGROUP GROUP g ann BLOCK 0 STREAMS s >', 'QUEUED'],
        ['XACK s g 2', 'QUEUED'],
        ['XGROUP DESTROY s g', 'QUEUED'],
        ['XINFO GROUPS s', 'QUEUED'],
        ['EXEC', [[['s', [['2-0', ['job', 'c']]]]], null, 1, 1, []]],
        ['XRANGE s 2 +', [['2-0', ['job', 'c']]]],
        ['TYPE s', 'stream'],
      ])
    })
  })

  test('resp: workers at all nodes wait for entries: each goes to one of them', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const source = await RespClient.dial(cluster, 1)
      await cluster.run(source.ask('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM'))
      const taken: string[] = []
      const work = async (node: number) => {
        const worker = await RespClient.dial(cluster, node)
        const words = ['GROUP', 'g', `w${node}`, 'COUNT', 2, 'BLOCK', 3_000, 'STREAMS', 's', '>']
        for (;;) {
          const batch = (await worker.ask('XREADGROUP', ...words)) as Batch | null
          if (batch === null) return
          const ids = batch[0][1].map(([id]) => id)
          taken.push(...ids)
          expect(await worker.ask('XACK', 's', 'g', ...ids)).toBe(ids.length)
        }
      }
      const workers = [0, 1, 2, 0, 1, 2].map(work)
      await cluster.advance(200)
      const added: unknown[] = []
      for (let i = 0; i < 30; i += 1) {
        added.push(await cluster.run(source.ask('XADD', 's', '*', 'n', i)))
        await cluster.advance(i)
      }
      await cluster.run(Promise.all(workers))
      expect(taken.toSorted()).toEqual(added)
      await expectAnswers(cluster, source, [['XPENDING s g', [0, null, null, null]]])
    })
  })

  test.each([
    [
      'XGROUP DESTROY s g',
      'NOGROUP the consumer group this client was blocked on no longer exists',
    ],
    ['DEL s', 'UNBLOCKED the stream key no longer exists'],
  ])('resp: %s at another node: clients blocked there are woken', async (request, error) => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const [worker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 2)]
      await cluster.run(other.ask('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM'))
      const waiting = worker.ask('XREADGROUP', 'GROUP', 'g', 'w', 'BLOCK', 0, 'STREAMS', 's', '>')
      await cluster.advance(500)
      await cluster.run(other.ask(...request.split(' ')))
      expect(await cluster.run(waiting)).toEqual(new Error(error))
    })
  })

  test('resp: an entry is not idle yet when a command that had to wait delivers it', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const ask = (request: string) => client.ask(...request.split(' '))
      for (const request of [
        'XGROUP CREATE s g 0 MKSTREAM',
        'XGROUP CREATE t g 0 MKSTREAM',
        'XADD s 1 job a',
      ]) {
        await cluster.run(ask(request))
      }
      for (const request of [
        'XREADGROUP GROUP g ann STREAMS s >',
        'XCLAIM s g bob 0 1',
        'XAUTOCLAIM s g ann 0 1',
        'XREADGROUP GROUP g ann STREAMS s t 0 >',
        "EVAL return(redis.call('xclaim','s','g','bob',0,1)) 0",
      ]) {
        await cluster.advance(3_000)
        for (const node of [1, 2]) cluster.pause(node)
        const delivered = ask(request)
        await cluster.advance(1_300)
        for (const node of [1, 2]) cluster.resume(node)
        expect(JSON.stringify(await cluster.run(delivered))).toContain('1-0')
        await expectAnswers(cluster, client, [['XCLAIM s g eve 1000 1', []]])
      }
    })
  })

  test('resp: entries that would not fit into one reply can be claimed and deleted', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const ids = Array.from({ length: 17 }, (_, i) => `${i + 1}-0`)
      for (const id of ids) await cluster.run(client.ask('XADD', 's', id, 'f', Buffer.alloc(1e6)))
      await expectAnswers(cluster, client, [
        ['XGROUP CREATE s g $', 'OK'],
        [`XCLAIM s g ann 0 ${ids.join(' ')} FORCE JUSTID`, ids],
        ['XAUTOCLAIM s g bob 0 0 JUSTID', ['0-0', ids, []]],
        ['XAUTOCLAIM s g ann 60000 0', ['0-0', [], []]],
        [`XCLAIM s g ann 60000 ${ids.join(' ')}`, []],
        [`XDEL s ${ids.join(' ')}`, 17],
      ])
    })
  })

  // It would refuse the whole stream, and serve its other clients no longer.
})
