import { byTier } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import { encodeRequest, expectAnswers, RespClient } from './resp-client'

const WRONG_TYPE = 'WRONGTYPE Operation against a key holding the wrong kind of value'

/** Fewer partitions than by default let a cluster start sooner. */
const FEW = { partitionBits: byTier(10, 12) }

describe('resp: hashes, lists, sets and sorted sets', () => {
  test('resp: each command on a value of its type, and on one of another', async () => {
    await withCluster({ nodes: 3, seed: 1, node: FEW }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['HSET h a 1 b 2', 2],
        ['HSET h a 5 c 3', 1],
        ['HSET h a', "ERR wrong number of arguments for 'hset' command"],
        ['HGETALL h', ['a', '5', 'b', '2', 'c', '3']],
        ['HMGET h a x c', ['5', null, '3']],
        ['HINCRBY h a 3', 8],
        ['HINCRBYFLOAT h b 0.5', '2.5'],
        ['HDEL h a b x', 2],
        ['TYPE h', 'hash'],
        ['GET h', WRONG_TYPE],
        ['INCR h', WRONG_TYPE],
        ['LPUSH h a', WRONG_TYPE],
        ['MGET h none', [null, null]],
        ['RPUSH l a b c', 3],
        ['LPUSH l z', 4],
        ['LRANGE l 0 -1', ['z', 'a', 'b', 'c']],
        ['LPOP l', 'z'],
        ['RPOP l 2', ['c', 'b']],
        ['LPOP l', 'a'],
        ['EXISTS l', 0],
        ['LPOP l', null],
        ['LPOP l 1', null],
        ['SADD s b a b', 2],
        ['SISMEMBER s a', 1],
        ['SMEMBERS s', ['a', 'b']],
        ['SADD t b c', 2],
        ['SINTER s t', ['b']],
        ['SDIFF s t', ['a']],
        ['SUNION s t', ['a', 'b', 'c']],
        ['ZADD z 2 b 1.5 a', 2],
        ['ZADD z XX CH 3 b 9 x', 1],
        ['ZADD z INCR 1 a', '2.5'],
        ['ZRANGE z 0 -1 WITHSCORES', ['a', '2.5', 'b', '3']],
        ['ZRANGEBYSCORE z (2.5 +inf', ['b']],
        ['ZREVRANGE z 0 0', ['b']],
        ['ZSCORE z a', '2.5'],
        ['ZPOPMIN z', ['a', '2.5']],
        [
          'ZRANGE z 0 1 LIMIT 0 1',
          'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX',
        ],
        ['TYPE z', 'zset'],
        ['XADD x 5-1 a 1', '5-1'],
        ['XADD x 5-* b 2 c 3', '5-2'],
        [
          'XADD x 5-1 a 1',
          'ERR The ID specified in XADD is equal or smaller than the target stream top item',
        ],
        ['XADD x MAXLEN 2 6 d 4', '6-0'],
        ['XLEN x', 2],
        [
          'XRANGE x - +',
          [
            ['5-2', ['b', '2', 'c', '3']],
            ['6-0', ['d', '4']],
          ],
        ],
        ['XREVRANGE x + (5 COUNT 1', [['6-0', ['d', '4']]]],
        ['XREAD COUNT 5 STREAMS x none 5-2 0', [['x', [['6-0', ['d', '4']]]]]],
        ['XREAD BLOCK 20 STREAMS x $', null],
        ['XDEL x 6 5-9', 1],
        ['XTRIM x MINID 7', 1],
        ['XLEN x', 0],
        [
          'XADD x 6 e 5',
          'ERR The ID specified in XADD is equal or smaller than the target stream top item',
        ],
        ['TYPE x', 'stream'],
        ['EXPIRE z 100', 1],
        ['ZADD z 1 c', 1],
        ['TTL z', 100],
        ['SET z text', 'OK'],
        ['GET z', 'text'],
      ])
    })
  })

  test('resp: elements move from list to list, and within one', async () => {
    await withCluster({ nodes: 3, seed: 3, node: FEW }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['RPUSH a 1 2 3', 3],
        ['RPOPLPUSH a b', '3'],
        ['LMOVE a b LEFT RIGHT', '1'],
        ['LRANGE b 0 -1', ['3', '1']],
        ['LMOVE b b LEFT RIGHT', '3'],
        ['LRANGE b 0 -1', ['1', '3']],
        ['RPOPLPUSH none b', null],
        ['LMOVE a b LEFT UP', 'ERR syntax error'],
        ['LMOVE a b RIGHT LEFT', '2'],
        ['EXISTS a', 0],
        ['BLPOP none a 0.05', null],
        ['BRPOP none b 1', ['b', '3']],
        ['BLMOVE b a LEFT LEFT 1', '2'],
        ['ZADD z 1 x', 1],
        ['BZPOPMIN z 0', ['z', 'x', '1']],
        ['BLPOP a -1', 'ERR timeout is negative'],
        ['MULTI', 'OK'],
        ['BLPOP none 0', 'QUEUED'],
        ['EXEC', [null]],
      ])
    })
  })

  test('resp: blocked clients get elements pushed at any node, and each element goes to one', async () => {
    await withCluster({ nodes: 3, seed: 4, node: FEW }, async (cluster) => {
      const workers = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
      const source = await RespClient.dial(cluster, 1)
      const taken = workers.map(async (worker) => {
        const found: unknown[] = []
        for (let i = 0; i < 4; i += 1)
          found.push(((await worker.ask('BLPOP', 'q', 0)) as string[])[1])
        return found
      })
      await cluster.advance(200)
      for (let i = 0; i < 12; i += 1) {
        await cluster.run(source.ask('RPUSH', 'q', i))
        await cluster.advance(i * 10)
      }
      const all = (await cluster.run(Promise.all(taken))).flat()
      expect(all.map(Number).sort((a, b) => a - b)).toEqual(Array.from({ length: 12 }, (_, i) => i))
    })
  })

  // Replicas send large values only to a node that does not have them.
  test('resp: a large hash that clients of all nodes change: no change is lost', async () => {
    await withCluster({ nodes: 3, seed: 10, node: FEW }, async (cluster) => {
      const clients = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
      await cluster.run(clients[0]!.ask('HSET', 'h', 'large', 'x'.repeat(100_000)))
      const change = async (client: RespClient) => {
        for (let i = 0; i < 15; i += 1) await client.ask('HINCRBY', 'h', 'n', 1)
      }
      await cluster.run(Promise.all(clients.map(change)))
      await expectAnswers(cluster, clients[1]!, [
        ['HGET h n', '45'],
        ['HSTRLEN h large', 100_000],
      ])
    })
  })

  // The job left the list, and no client got it.
  test.each([
    ['BRPOP q 0', 'RPUSH q job', 'LLEN q'],
    ['BLPOP none q 0', 'RPUSH q job', 'LLEN q'],
    ['BLMOVE q other LEFT RIGHT 0', 'RPUSH q job', 'LLEN q'],
    ['BRPOPLPUSH q other 0', 'RPUSH q job', 'LLEN q'],
    ['BZPOPMIN q 0', 'ZADD q 1 job', 'ZCARD q'],
    ['BZPOPMAX q 0', 'ZADD q 1 job', 'ZCARD q'],
  ])('resp: a client blocked in %s disconnects: nothing is popped', async (wait, add, count) => {
    await withCluster({ nodes: 3, seed: 5, node: FEW }, async (cluster) => {
      const source = await RespClient.dial(cluster)
      for (const leave of ['end', 'destroy'] as const) {
        const worker = await RespClient.dial(cluster)
        worker.write(encodeRequest(wait.split(' ')))
        await cluster.advance(200)
        worker[leave]()
        await cluster.simulation.runUntil(() => worker.closed)
        await cluster.run(source.ask(...add.split(' ')))
        await cluster.advance(200)
        await expectAnswers(cluster, source, [
          [count, 1],
          ['DEL q', 1],
        ])
      }
    })
  })

  test('resp: a client half-closes after its requests: available elements are popped, without blocking', async () => {
    await withCluster({ nodes: 3, seed: 6, node: FEW }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const requests = [
        'RPUSH q a',
        'BLPOP q 0',
        'BLPOP q 0',
        'XREAD BLOCK 0 STREAMS s 0',
        'LLEN q',
      ]
      client.write(Buffer.concat(requests.map((request) => encodeRequest(request.split(' ')))))
      client.end()
      const answers = await cluster.run(Promise.all(requests.map(() => client.next())))
      expect(answers).toEqual([1, ['q', 'a'], null, null, 0])
      await cluster.simulation.runUntil(() => client.closed)
    })
  })

  // Between the decision to take an element and the answer lie the replicas' disks.
  test.each([
    ['BRPOP', 'RPUSH q a job', 'LRANGE q 0 -1', ['a', 'job']],
    ['BLPOP', 'RPUSH q job b', 'LRANGE q 0 -1', ['job', 'b']],
    ['BZPOPMIN', 'ZADD q 1 job 2 b', 'ZRANGE q 0 -1', ['job', 'b']],
  ])(
    'resp: a client blocked in %s leaves at any moment: an element is delivered or stays',
    async (pop, add, read, all) => {
      await withCluster({ nodes: 3, seed: 7, node: FEW }, async (cluster) => {
        const source = await RespClient.dial(cluster)
        const outcomes = new Set<string>()
        for (let afterMs = 0; afterMs < 12; afterMs += 0.5) {
          const worker = await RespClient.dial(cluster, 0, `worker-${afterMs}`)
          const taken = worker.ask(pop, 'q', 0)
          await cluster.advance(60)
          const added = source.ask(...add.split(' '))
          await cluster.advance(afterMs)
          worker.end()
          const answer = await cluster.run(taken)
          await cluster.run(added)
          await cluster.advance(100)
          const left = await cluster.run(source.ask(...read.split(' ')))
          outcomes.add(answer === null ? 'stays' : 'answered')
          expect({ afterMs, left }).toEqual({
            afterMs,
            left: answer === null ? all : all.filter((each) => each !== 'job'),
          })
          await cluster.run(source.ask('DEL', 'q'))
        }
        expect([...outcomes].sort()).toEqual(['answered', 'stays'])
      })
    },
  )

  test('resp: a node stops while clients wait: they get what comes, or are disconnected', async () => {
    await withCluster({ nodes: 3, seed: 9, node: FEW }, async (cluster) => {
      const source = await RespClient.dial(cluster, 1)
      const waits = ['BLPOP q 0', 'BLMOVE none other LEFT RIGHT 0', 'XREAD BLOCK 0 STREAMS s 0']
      const outcomes = new Set<string>()
      // The push begins this long after the stop. Only the early ones race with it in every world.
      for (const afterMs of [-10, -5, 0, 20, 40, 60, 80]) {
        const answers: Promise<unknown>[] = []
        for (const [i, wait] of waits.entries()) {
          const client = await RespClient.dial(cluster, 0, `waits-${afterMs}-${i}`)
          answers.push(client.ask(...wait.split(' ')))
        }
        await cluster.advance(200)
        const { simulation } = cluster
        const closing = simulation.sleep(10).then(() => cluster.node(0).close())
        await cluster.run(
          simulation.sleep(10 + afterMs).then(() => source.ask('RPUSH', 'q', 'job')),
        )
        const [popped, ...others] = await cluster.run(Promise.all(answers))
        await cluster.run(closing)
        expect(others).toEqual([new Error('closed'), new Error('closed')])
        const isLeft = (await cluster.run(source.ask('DEL', 'q'))) === 1
        expect(popped).toEqual(isLeft ? new Error('closed') : ['q', 'job'])
        outcomes.add(isLeft ? 'stays' : 'answered')
        await cluster.run(cluster.restart(0))
        await cluster.advance(3_000)
      }
      expect([...outcomes].sort()).toEqual(['answered', 'stays'])
    })
  })
})
