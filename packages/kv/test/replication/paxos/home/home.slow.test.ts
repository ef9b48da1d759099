import type { CassioError } from '@cassiopeia/protocol'
import { deepTest } from '../../../../../../test/tiers'
import { errorText, type RespClient } from '../../../../../redis/test/resp-client'
import { ask, type Question } from '../../../../../server/test/protocols/http/http-client'
import { ClientSession } from '../../../../src/protocols/native/client-session'
import type { HomeCall } from '../../../../src/replication/paxos/home/home-call'
import { numbered } from '../../../services/collections/support'
import { partsOf } from '../../transactions/internals'
import { interceptSteps, recordSteps } from '../steps/steps'
import { acceptIn, cellsIn, LATENCY_MS, loseDecided, losePlain, withScene } from './home-scene'

afterEach(() => jest.restoreAllMocks())

test('home: a client outside: each atomic operation crosses the link once', async () => {
  await withScene(async (scene, cluster) => {
    const steps = recordSteps()
    const west = await scene.dial('west')
    const sdk = await scene.sdk('west')
    const multi = () => {
      for (const words of [['MULTI'], ['INCR', 'a'], ['INCR', 'b']]) void west.ask(...words)
      return west.ask('EXEC')
    }
    const script = () => west.ask('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'a')
    expect(await scene.trips(() => west.ask('INCR', 'a'))).toEqual([1, 1])
    expect(await scene.trips(multi)).toEqual([[2, 1], 1])
    expect(await scene.trips(script)).toEqual([3, 1])
    expect(await scene.trips(() => sdk.increment('c'))).toEqual([1, 1])
    const blind = () => sdk.transaction((keys) => ['d', 'e'].map((key) => keys.set(key, 1)))
    expect((await scene.trips(blind))[1]).toBe(1)
    expect(await scene.trips(() => west.ask('MGET', 'a', 'b'))).toEqual([['3', '1'], 0])
    const east = await scene.dial('east')
    expect(await scene.trips(() => east.ask('INCR', 'a'))).toEqual([4, 0])

    const replicaOf = (node: number) => partsOf(cluster, node).serial.steps.parts.replica
    expect(cluster.nodesIn('west').flatMap((node) => steps('prepare', replicaOf(node)))).toEqual([])
    await cluster.advance(200)
    expect(new Set((await cellsIn(cluster, 'a')).map((cell) => cell?.toString('hex'))).size).toBe(1)
    await cluster.run(sdk.disconnect())
  })
})

test('home: rule 1: an atomic operation finds a plain write that the home has not seen', async () => {
  await withScene(async (scene, cluster) => {
    const west = await scene.redis('west')
    const sdk = await scene.sdk('west')
    losePlain(cluster, 'east')
    const after = async (key: string, ...words: (string | number)[]) => {
      await west('SET', key, 5)
      return west(...words)
    }
    expect(await after('a', 'EXPIRE', 'a', 100)).toBe(1)
    expect(await after('b', 'INCR', 'b')).toBe(6)
    expect(await after('c', 'APPEND', 'c', 'x')).toBe(2)
    expect(await after('d', 'EVAL', "return redis.call('GET', KEYS[1])", 1, 'd')).toBe('5')
    expect(await after('e', 'RENAME', 'e', 'f')).toBe('OK')
    expect(await after('g', 'WATCH', 'g')).toBe('OK')
    for (const words of [['MULTI'], ['INCR', 'g']]) await west(...words)
    expect(await west('EXEC')).toEqual([6])
    expect(await west('MGET', 'a', 'b', 'c', 'e', 'f')).toEqual(['5', '6', '5x', null, '5'])

    await cluster.run(sdk.set('h', 5))
    expect(await cluster.run(sdk.increment('h'))).toBe(6)
    // A function of the node, which cannot be forwarded.
    await cluster.run(sdk.set('i', 5))
    expect(await cluster.run(sdk.touch('i', { ttlMs: 60_000 }))).toBe(true)
    // The write keeps its stamp, so a condition on it holds.
    const { stamp } = await cluster.run(sdk.set('j', 5))
    expect(await cluster.run(sdk.set('j', 6, { ifStamp: stamp }))).toMatchObject({ applied: true })
    await cluster.run(sdk.disconnect())
  })
})

const TAKE_NUMBER = `local id = redis.call('INCR', KEYS[1])
redis.call('SET', 'job:' .. id, ARGV[1])
return id`

test('home: rule 1: a script finds plain writes to keys that it has not declared', async () => {
  await withScene(async (scene, cluster) => {
    const west = await scene.redis('west')
    const script = (source: string, ...keys: string[]) => west('EVAL', source, keys.length, ...keys)
    await west('SET', 'arrived', 1)
    await west('SET', 'deleted', 1)
    await cluster.advance(200)
    const client = await scene.dial('west')
    const read = () => client.ask('EVAL', "return redis.call('GET', 'arrived')", 0)
    expect(await scene.trips(read)).toEqual(['1', 2])

    losePlain(cluster, 'east')
    await west('MSET', 'a', 5, 'b', 5, 'c', 5, 'd', 5, 'link', 'c', 'weight:x', 7)
    await west('DEL', 'deleted')
    expect(await script("return redis.call('GET', 'a')")).toBe('5')
    expect(await script("return redis.call('EXISTS', 'deleted')")).toBe(0)
    expect(await script("return redis.call('INCR', 'b')", 'declared')).toBe(6)
    // Without the first write the script fails, and never names the second key.
    expect(await script("return redis.call('INCR', '' .. redis.call('GET', 'link'))")).toBe(6)
    // With a scan, the transaction is not forwarded to the home.
    for (const line of ['MULTI', 'KEYS x', "EVAL return(redis.call('INCR','d')) 0"]) {
      await west(...line.split(' '))
    }
    expect(await west('EXEC')).toEqual([[], 6])
    await west('RPUSH', 'list', 'x')
    expect(await west('SORT', 'list', 'BY', 'nosort', 'GET', 'weight:*', 'STORE', 'to')).toBe(1)
    expect(await west('LRANGE', 'to', 0, -1)).toEqual(['7'])
    expect(await west('MGET', 'b', 'c', 'd')).toEqual(['6', '6', '6'])
  })
})

test('home: rule 1: an attempt that locks first misses an undeclared write: it begins again', async () => {
  await withScene(async (scene, cluster) => {
    const west = await scene.redis('west')
    for (const node of cluster.nodesIn('east')) {
      Object.assign(partsOf(cluster, node).transactions, { optimisticAttempts: 0 })
    }
    losePlain(cluster, 'east')
    await west('SET', 'a', 5)
    expect(await west('EVAL', "return redis.call('INCR', 'a')", 1, 'declared')).toBe(6)
  })
})

deepTest('home: rule 1: both datacenters name keys by a counter: every script ends', async () => {
  await withScene(async (scene, cluster) => {
    const clients = [await scene.dial('west'), await scene.dial('west', 1)]
    const busy = [await scene.dial('east', 1), await scene.dial('east', 2)]
    const ids: unknown[] = []
    const take = async (client: RespClient) =>
      ids.push(await client.ask('EVAL', TAKE_NUMBER, 1, 'id', 'x'))
    let isOver = false
    const inHome = busy.map(async (client) => {
      while (!isOver) await take(client)
    })
    const outside = clients.map(async (client) => {
      for (let i = 0; i < 5; i += 1) await take(client)
    })
    await cluster.run(Promise.all(outside))
    isOver = true
    await cluster.run(Promise.all(inHome))
    expect(new Set(ids)).toEqual(new Set(ids.map((_, i) => i + 1)))
  })
})

deepTest('home: rule 1: a script reads 5,000 undeclared keys: one more round trip', async () => {
  await withScene(async (scene, cluster) => {
    const west = await scene.dial('west')
    const sum = "local n = 0 for i = 1, 5000 do n = n + (redis.call('GET', i) or 0) end return n"
    await cluster.run(west.ask('MSET', 1, 1, 5_000, 2))
    await cluster.advance(200)
    expect(await scene.trips(() => west.ask('EVAL', sum, 0))).toEqual([3, 2])
    losePlain(cluster, 'east')
    await cluster.run(west.ask('SET', 2_500, 4))
    expect(await cluster.run(west.ask('EVAL', sum, 0))).toBe(7)
  })
})

deepTest('home: rule 1: a cut while undeclared keys are read: the home goes on', async () => {
  await withScene(async (scene, cluster) => {
    const [west, east] = [await scene.dial('west'), await scene.redis('east')]
    const cutOff = west.ask('EVAL', TAKE_NUMBER, 1, 'id', 'west')
    await cluster.advance(1.5 * LATENCY_MS)
    cluster.cutDatacenter('west')
    for (const index of [0, 1, 2]) {
      const other = await scene.redis('east', index)
      expect(await other('EVAL', TAKE_NUMBER, 1, 'id', 'east')).toBe(index + 1)
    }
    expect(errorText(await cluster.run(cutOff))).toMatch(/CASSIO_/)
    expect(await east('GET', 'id')).toBe('3')
  })
})

test('home: rule 2: a client reads its atomic changes, also once the link is cut', async () => {
  await withScene(async (scene, cluster) => {
    const [west, other] = [await scene.redis('west'), await scene.redis('west', 1)]
    loseDecided(cluster)
    await west('INCR', 'a')
    await west('EVAL', "redis.call('SET', KEYS[1], 2) redis.call('SET', 'undeclared', 3)", 1, 'b')
    await west('RPUSH', 'list', 'x', 'y')
    await west('BLPOP', 'list', 1)
    // Two such cells do not fit into the answer.
    await west(
      'EVAL',
      "for i = 1, 2 do redis.call('SETRANGE', KEYS[i], 700000, 'x') end",
      2,
      'c',
      'd',
    )
    cluster.cutDatacenter('west')
    expect(await other('MGET', 'a', 'b', 'undeclared')).toEqual(['1', '2', '3'])
    expect(await other('LRANGE', 'list', 0, -1)).toEqual(['y'])
    for (const key of ['c', 'd']) expect(await other('STRLEN', key)).toBe(700_001)
    expect(await other('SET', 'a', 7)).toBe('OK')
    expect(errorText(await other('INCR', 'a'))).toMatch(/CASSIO_(UNAVAILABLE|TIMEOUT)/)
  })
})

test('home: rule 2: a MULTI chooses a local level: its changes can be read in a cut', async () => {
  await withScene(async (scene, cluster) => {
    const [west, other] = [await scene.redis('west'), await scene.redis('west', 1)]
    loseDecided(cluster)
    const [local, usual] = ['CASSIO.CONSISTENCY LOCAL_QUORUM', 'CASSIO.CONSISTENCY QUORUM']
    const exec = async (...lines: string[]) => {
      for (const line of [usual, 'MULTI', ...lines]) await west(...line.split(' '))
      return west('EXEC')
    }
    expect(await exec(local, 'SET a 1', usual)).toEqual(['OK', 'OK', 'OK'])
    // With a scan, the transaction is not passed on to the home.
    expect(await exec('KEYS x', local, 'SET b 2', usual)).toEqual([[], 'OK', 'OK', 'OK'])
    const wrong = await exec('CASSIO.CONSISTENCY SOME', 'SET c 3')
    expect(wrong).toEqual([expect.any(Error), 'OK'])
    cluster.cutDatacenter('west')
    expect(await other('MGET', 'a', 'b')).toEqual(['1', '2'])
  })
})

test('home: rule 3: a refused condition in the home does not undo a local write', async () => {
  await withScene(async (scene, cluster) => {
    const [east, west] = [await scene.redis('east'), await scene.redis('west')]
    await east('INCR', 'key')
    await cluster.advance(200)
    losePlain(cluster, 'east')
    await west('SET', 'key', 'west')
    const { serial } = partsOf(cluster, 0)
    const untilMs = cluster.node(0).nowMs() + 1_000
    await cluster.run(serial.run(Buffer.from('key'), () => ({ result: null }), untilMs))
    for (let reads = 0; reads < 20; reads += 1) {
      expect(await west('GET', 'key')).toBe('west')
      await cluster.advance(20)
    }
    expect(await east('GET', 'key')).toBe('west')
  })
})

test('home: rule 1: the map of the forwarding node is old: it must look again', async () => {
  await withScene(async (scene, cluster) => {
    const west = await scene.redis('west')
    losePlain(cluster, 'east')
    await west('SET', 'n', 5)
    // By that map the datacenter does not count yet, so the node reads no replica.
    const { home } = partsOf(cluster, 3).serial
    const send = home.send.bind(home)
    const withOldMap = (node: unknown, call: unknown, ...rest: unknown[]) =>
      send(node, { ...(call as HomeCall), plain: [], epoch: -1 }, ...rest)
    const sending = jest.spyOn(home, 'send').mockImplementationOnce(withOldMap)
    expect(await west('INCR', 'n')).toBe(6)

    await west('SET', 'n', 7)
    sending.mockImplementationOnce(withOldMap)
    const counted = ask(cluster, 'POST', '/v1/counters/n', { node: 3 })
    expect((await cluster.run(counted)).status).toBe(200)
    expect(await west('GET', 'n')).toBe('8')
    expect(sending).toHaveBeenCalledTimes(4)
  })
})

test('home: replicas outside have a locked cell, or differ: they serve in a cut', async () => {
  await withScene(async (scene, cluster) => {
    const [east, west] = [await scene.redis('east'), await scene.redis('west')]
    const store = (node: number, cell: Buffer | undefined) =>
      cluster.run(acceptIn(cluster, node, cell!))
    loseDecided(cluster)
    for (const key of ['locked', 'counter']) await east('INCR', key)
    const { serial, time } = partsOf(cluster, 0)
    const lock = { transaction: serial.newToken(), recordKey: Buffer.from('record') }
    const locking = () => ({ lock, result: null })
    await cluster.run(serial.run(Buffer.from('locked'), locking, time.refresh() + 1_000))
    // Rule 2 stores such a cell if one round has carried out an operation and taken a lock.
    const [locked] = await cellsIn(cluster, 'locked', [0])
    for (const node of cluster.nodesIn('west')) await store(node, locked)
    await cluster.advance(50)
    await store(3, (await cellsIn(cluster, 'counter', [0]))[0])

    cluster.cutDatacenter('west')
    expect(await west('GET', 'locked')).toBe('1')
    expect(await west('SET', 'locked', 2)).toBe('OK')
    await west('CASSIO.CONSISTENCY', 'TWO')
    expect(await west('GET', 'counter')).toBe('1')
  })
})

test('home: a cell that only a minority has taken: no read carries it outside', async () => {
  await withScene(async (scene, cluster) => {
    const east = await scene.redis('east')
    const own = partsOf(cluster, 0).local
    const failing = interceptSteps(['accept'], (_, serve, replica) => {
      const { local } = Reflect.get(replica, 'parts')
      const isOtherInHome = local !== own && [1, 2].some((i) => partsOf(cluster, i).local === local)
      return isOtherInHome ? Promise.reject(new Error('no disk')) : serve()
    })
    expect(errorText(await east('SETNX', 'lock', 'mine'))).toMatch(/CASSIO_/)
    await east('CASSIO.CONSISTENCY', 'EACH_QUORUM')
    await east('GET', 'lock')
    await cluster.advance(500)
    const cells = await cellsIn(cluster, 'lock')
    expect(cells.map((cell) => cell !== undefined)).toEqual([true, ...Array(5).fill(false)])

    failing.mockRestore()
    const found = await east('GET', 'lock')
    expect(await (await scene.redis('west'))('GET', 'lock')).toBe(found)
  })
})

test('home: a large collection outside: reads fit their header', async () => {
  await withScene(async (scene, cluster) => {
    const [east, west] = [await scene.redis('east'), await scene.redis('west')]
    const items = Array.from({ length: 300 }, (_, i) => String(i).padStart(50, '0'))
    losePlain(cluster, 'west')
    await east('RPUSH', 'list', ...items)
    await cluster.advance(500)
    expect(await west('RPUSH', 'list', 'last')).toBe(301)
    expect(await scene.trips(() => west('LLEN', 'list'))).toEqual([301, 0])
    expect(await west('LRANGE', 'list', 0, -1)).toEqual([...items, 'last'])
    cluster.cutDatacenter('west')
    for (const words of [
      ['LINDEX', 'list', 7],
      ['SORT_RO', 'list', 'ALPHA'],
    ]) {
      expect(errorText(await west(...words))).toMatch(/large collection .* in the home/)
    }
  })
})

test('home: a large collection that repair has proven: read outside, also in a cut', async () => {
  await withScene(
    async (scene, cluster) => {
      const [east, west] = [await scene.redis('east'), await scene.redis('west')]
      const items = numbered(300).map((item) => item.padEnd(50))
      for (const key of ['rests', 'changes']) await east('RPUSH', key, ...items)
      await cluster.advance(2_000)
      const sdk = await scene.sdk('east')
      await cluster.run(sdk.repair(), 600_000)
      await cluster.run(sdk.disconnect())
      expect(await scene.trips(() => west('LRANGE', 'rests', 0, -1))).toEqual([items, 0])

      // A header arrives without its cells.
      losePlain(cluster, 'west')
      await east('LSET', 'changes', 0, 'x'.repeat(9_000))
      await cluster.advance(500)
      cluster.cutDatacenter('west')
      expect(await west('SORT_RO', 'rests', 'BY', 'nosort')).toEqual(items)
      expect(errorText(await west('LINDEX', 'changes', 0))).toMatch(/large collection/)
    },
    { datacenters: { east: 1, west: 2 }, node: { repairLagMs: 1_000 } },
  )
})

test('home: a repeated local write: undoes no atomic operation, and else needs no home', async () => {
  await withScene(async (scene, cluster) => {
    const [sdk, west] = [await scene.sdk('west'), await scene.redis('west')]
    const loseAnswer = () =>
      jest.spyOn(ClientSession.prototype, 'onWritten').mockImplementationOnce(() => {})
    await cluster.run(sdk.get('n'))
    loseAnswer()
    const setting = sdk.set('n', 5).catch((error: CassioError) => error.applied)
    await cluster.advance(20)
    expect(await west('INCR', 'n')).toBe(6)
    expect(await cluster.run(setting)).toBe('unknown')
    expect(await west('GET', 'n')).toBe('6')

    await cluster.advance(2_000)
    cluster.cutDatacenter('west')
    loseAnswer()
    await cluster.run(sdk.set('n', 7))
    expect(await west('GET', 'n')).toBe('7')
    await cluster.run(sdk.disconnect())
  })
})

test('home: the other datacenter is down: only its own clients are refused', async () => {
  await withScene(async (scene, cluster) => {
    const [east, west] = [await scene.redis('east'), await scene.redis('west')]
    for (const node of cluster.nodesIn('west').slice(1)) cluster.kill(node)
    await cluster.advance(5_000)
    expect(await east('INCR', 'a')).toBe(1)
    expect(errorText(await west('INCR', 'a'))).toMatch(/CASSIO_UNAVAILABLE/)
    await west('CASSIO.CONSISTENCY', 'QUORUM')
    expect(await west('INCR', 'a')).toBe(2)
    await west('RPUSH', 'list', 'x', 'y')
    expect(await west('COPY', 'list', 'copy')).toBe(1)
    expect(await west('BLPOP', 'list', 1)).toEqual(['list', 'x'])
    expect(await west('BLMOVE', 'list', 'copy', 'LEFT', 'LEFT', 1)).toBe('y')
    await cluster.run(cluster.restart(4))
    await cluster.advance(5_000)
    const cells = await cellsIn(cluster, 'a', [0, 4])
    expect(cells[1]).toEqual(cells[0])
  })
})

test('home: a large collection was deleted in the home: its old header outside is not used', async () => {
  await withScene(
    async (scene, cluster) => {
      const [east, west] = [await scene.redis('east'), await scene.redis('west')]
      await east('SADD', 'set', ...numbered(300).map((item) => item.padEnd(50)))
      await cluster.advance(1_000)
      loseDecided(cluster)
      await east('EVAL', "redis.call('DEL', KEYS[1])", 1, 'set')
      expect(await west('SCARD', 'set')).toBe(300)
      expect(await west('SMEMBERS', 'set')).toEqual([])
      expect(await west('SCARD', 'set')).toBe(0)
    },
    { node: { smallCollectionBytesMax: 0 } },
  )
})

test('home: a pipeline outside: scripts and commands keep their order', async () => {
  await withScene(async (scene, cluster) => {
    const west = await scene.dial('west')
    const count = "return redis.call('INCR', KEYS[1])"
    const asked = [
      west.ask('SET', 'n', 10),
      west.ask('EVAL', `redis.call('KEYS', 'page:*') ${count}`, 1, 'n'),
      west.ask('EVAL', count, 1, 'n'),
      west.ask('INCR', 'n'),
      west.ask('INCR', 'n'),
      west.ask('GET', 'n'),
      west.ask('SET', 'n', 1),
      west.ask('INCR', 'n'),
    ]
    expect(await cluster.run(Promise.all(asked))).toEqual(['OK', 11, 12, 13, 14, '14', 'OK', 2])
  })
})

test('home: HTTP outside: counters and conditions follow local writes', async () => {
  await withScene(async (_, cluster) => {
    const node = cluster.nodesIn('west')[0]!
    const headers = { 'Content-Type': 'application/json' }
    const path = '/v1/keys/n?consistency=LOCAL_QUORUM'
    const request = (method: string, to: string, question: Question = {}) =>
      cluster.run(ask(cluster, method, to, { node, ...question }))
    losePlain(cluster, 'east')
    loseDecided(cluster)
    await request('PUT', path, { headers, body: '5' })
    const absent = { headers: { ...headers, 'If-None-Match': '*' }, body: '0' }
    expect((await request('PUT', path, absent)).status).toBe(412)
    await request('PUT', path, { headers, body: '7' })
    expect((await request('POST', '/v1/counters/n')).status).toBe(200)
    expect((await request('GET', path)).body.trim()).toBe('8')
  })
})

deepTest('home: it moves while both sides count: no number is lost or given twice', async () => {
  await withScene(
    async (scene, cluster) => {
      let isMoving = true
      const count = async (datacenter: string, client: RespClient) => {
        const answers: unknown[] = []
        while (isMoving) {
          answers.push(await client.ask('INCR', 'n'))
          const [own, read] = [Number(answers.at(-1)), await client.ask('GET', 'n')]
          expect([datacenter, Number(read) < own]).toEqual([datacenter, false])
          await cluster.simulation.sleep(500)
        }
        return answers
      }
      const clients = [await scene.dial('east'), await scene.dial('west')] as const
      const counted = Promise.all([count('east', clients[0]), count('west', clients[1])])
      const moved = cluster.members.change({ home: ['west'] }).finally(() => {
        isMoving = false
      })
      const answers = (await cluster.run(Promise.all([counted, moved]), 600_000))[0].flat()
      const numbers = answers.filter((answer) => typeof answer === 'number')
      const last = Number(await cluster.run(clients[1].ask('INCR', 'n'))) - 1
      expect(new Set(numbers).size).toBe(numbers.length)
      expect(last).toBeGreaterThanOrEqual(numbers.length)
      expect(last).toBeLessThanOrEqual(answers.length)
      expect((await scene.trips(() => clients[1].ask('INCR', 'other')))[1]).toBe(0)
    },
    { datacenters: { east: 2, west: 2 } },
  )
})

deepTest(
  'home: many operations wait in a cut that is not noticed: local requests go on',
  async () => {
    await withScene(async (scene, cluster) => {
      const [busy, local] = [await scene.dial('west'), await scene.dial('west')]
      const sdk = await scene.sdk('west')
      await cluster.run(sdk.increment('n'))
      cluster.cutDatacenter('west')
      const counting = Array.from({ length: 900 }, (_, i) => sdk.increment(`n${i}`))
      const ended = Promise.allSettled(counting)
      for (let i = 0; i < 300; i += 1) void busy.ask('EVAL', 'return 1', 1, `script${i}`)
      await cluster.advance(100)
      expect(partsOf(cluster, 3).serial.home.waiting).toBeGreaterThan(300)
      expect(await scene.trips(() => local.ask('SET', 'key', 1))).toEqual(['OK', 0])
      cluster.heal()
      await cluster.run(ended)
      await cluster.run(sdk.disconnect())
    })
  },
)
