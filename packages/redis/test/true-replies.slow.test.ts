import type { NodeOptions, SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import { COMMANDS } from '../src/commands'
import { ON_KEYS } from './permissions/examples'
import { Caller } from './permissions/support'
import { RespClient } from './resp-client'

const MIB = 1024 * 1024

function withCallers(
  node: Partial<NodeOptions>,
  body: (cluster: SimulatedCluster, ...callers: [Caller, Caller, Caller]) => Promise<void>,
) {
  return withCluster({ seed: 1, node: { partitionBits: 10, ...node } }, async (cluster) => {
    const dial = async (index: number) => new Caller(await RespClient.dial(cluster, index), cluster)
    await body(cluster, await dial(0), await dial(1), await dial(2))
  })
}

/** Returns the messages that a subscriber has got since the last call. */
async function messagesOf(listener: Caller): Promise<string[]> {
  const messages: string[] = []
  let answer = (await listener.ask('PING')) as string[]
  for (; answer[0] !== 'pong'; answer = (await listener.next()) as string[]) {
    messages.push(answer.slice(-2).join(' '))
  }
  return messages
}

/** A command that prepares the keys, and one that only one of several clients can win. */
const CONTESTS = `
  SET $ v > DEL $; SET $ v > UNLINK $; SET $ v > DEL $ $2; HSET $ f v > DEL $; SET $ v > GETDEL $
  SET $ v > EXPIRE $ 0; SET $ v > EXPIRE $ 900 NX; SET $ v EX 900 > PERSIST $; DEL $ > SETNX $ v
  DEL $ > SET $ v NX; DEL $ > MSETNX $ v $2 v; SET $ v > COPY $ $2; HSET $ f v > COPY $ $2
  SET $ v > RENAME $ $2; SET $ v > RENAMENX $ $2; SETBIT $ 1 1 > SETBIT $ 1 0; DEL $ > HSET $ f v
  DEL $ > HSETNX $ f v; HSET $ f v > HDEL $ f; RPUSH $ v > LPOP $; RPUSH $ v > LREM $ 0 v
  RPUSH $ v > RPOPLPUSH $ $2; RPUSH $ v > LMPOP 1 $ LEFT; DEL $ > SADD $ v; SADD $ v > SREM $ v
  SADD $ v > SPOP $; SADD $ v > SMOVE $ $2 v; SADD $ v > SDIFFSTORE $2 $ $2; DEL $ > ZADD $ 1 v
  ZADD $ 1 v > ZREM $ v; ZADD $ 1 v > ZREMRANGEBYRANK $ 0 0; ZADD $ 1 v > ZDIFFSTORE $2 2 $ $2
  XADD $ 1-1 f v > XDEL $ 1-1; XADD $ 1-1 f v > XTRIM $ MAXLEN 0
`
  .trim()
  .split(/\s*[;\n]\s*/)

test.each([
  ['small', {}],
  ['large', { smallCollectionBytesMax: 0 }],
])('resp: two clients send the same change, %s collections: one wins', (_, node) =>
  withCallers(node, async (cluster, first, second) => {
    const wrong: string[] = []
    for (const [i, contest] of CONTESTS.entries()) {
      const [prepare, change] = contest.replaceAll('$', `k${i}:`).split(' > ')
      await first.ask(prepare!)
      const asked = [first, second].map(({ client }) => client.ask(...change!.split(' ')))
      const answers = await cluster.run(Promise.all(asked))
      const winners = answers.filter((answer) => answer && !(answer instanceof Error))
      if (winners.length !== 1) wrong.push(contest)
    }
    expect(wrong).toEqual([])
  }),
)

/** By the letter of a key's type: the commands that create the key, and the one that reads it. */
const TYPES: Readonly<Record<string, readonly [create: string, read: string]>> = {
  s: ['SET $ 7 EX 9000', 'GET $'],
  h: ['HSET $ f 7', 'HMGET $ f g n'],
  l: ['RPUSH $ v', 'LRANGE $ 0 -1'],
  e: ['SADD $ v', 'SCARD $'],
  z: ['ZADD $ 1 v', 'ZRANGE $ 0 -1 WITHSCORES'],
  x: [
    'XADD $ 1-1 f v;XGROUP CREATE $ g 0;XREADGROUP GROUP g c STREAMS $ >;XADD $ 2-1 f v',
    'XLEN $',
  ],
}
const MORE_WRITES = [
  ...['set $s w NX', 'set $s w XX GET', 'set $s w IFEQ 7', 'getex $s PERSIST', 'getex $s PXAT 1'],
  ...['expire $s 0', 'copy $s $s2', 'zadd $z CH GT 2 v', 'xreadgroup GROUP g d STREAMS $x >'],
]

deepTest.each([
  ['small', {}],
  ['large', { smallCollectionBytesMax: 0 }],
])(
  'resp: every write meets itself or DEL, %s collections: as if one came first',
  (_, node) =>
    withCallers(node, async (cluster, first, second) => {
      let runs = 0
      /** Returns both replies and the final values, on new keys of which the first may exist. */
      const outcomeOf = async (pair: readonly string[], exists: boolean, order?: number[]) => {
        const prefix = `run${runs++}:`
        const keys = [...new Set(pair[0]!.match(/\$[a-z]\d?/g))]
        const named = (line: string, key = '$') => line.replace('$', key).replaceAll('$', prefix)
        const create = TYPES[keys[0]![1]!]![0].split(';')
        if (exists) await first.pipeline(create.map((line) => named(line, keys[0])))
        const ask = (i: number) => [first, second][i]!.client.ask(...named(pair[i]!).split(' '))
        const replies = order ? [] : await cluster.run(Promise.all([ask(0), ask(1)]))
        for (const i of order ?? []) replies[i] = await cluster.run(ask(i))
        const values = await first.pipeline(keys.map((key) => named(TYPES[key[1]!]![1], key)))
        const text = JSON.stringify([replies.map(String), values])
        return text.replaceAll(prefix, '').replace(/\d{12,}-\d+/g, 'ID')
      }
      const wrong: string[] = []
      for (const line of [...ON_KEYS.map((words) => words.join(' ')), ...MORE_WRITES]) {
        const name = line.split(' ')[0]!
        if (name !== 'xgroup' && !COMMANDS.get(name)!.spec.flags.includes('write')) continue
        for (const rival of [line, `del ${/\$[a-z]\d?/.exec(line)}`]) {
          for (const exists of [true, false]) {
            const pair = [line, rival]
            const outcome = await outcomeOf(pair, exists)
            if (outcome === (await outcomeOf(pair, exists, [0, 1]))) continue
            if (outcome === (await outcomeOf(pair, exists, [1, 0]))) continue
            wrong.push(`${pair.join(' and ')}, ${exists ? 'present' : 'missing'}: ${outcome}`)
          }
        }
      }
      expect(wrong).toEqual([])
    }),
  600_000,
)

test.each(['QUORUM', 'LOCAL_QUORUM', 'ALL'])(
  'resp: DEL at %s: counts once, or is silent',
  (level) =>
    withCallers({}, async (cluster, first, second, listener) => {
      for (const caller of [first, second]) await caller.ask(`CASSIO.CONSISTENCY ${level}`)
      for (let i = 0; i < 10; i += 1) {
        await first.ask('SET token v')
        const asked = [first, second].map(({ client }) => client.ask('DEL', 'token'))
        expect((await cluster.run(Promise.all(asked))).sort()).toEqual([0, 1])
      }
      await listener.ask('SUBSCRIBE __keyevent@0__:del')
      await first.expect(['WATCH token none', 'OK'])
      await second.expect(['DEL token none', 0])
      expect(await first.pipeline(['MULTI', 'EXEC'])).toEqual(['OK', []])
      await cluster.advance(1_000)
      expect(await messagesOf(listener)).toEqual([])
    }),
)

test('resp: DEL while replicas are down: needs what its consistency level says', () =>
  withCallers({}, async (cluster, caller) => {
    await caller.expect(['CASSIO.CONSISTENCY ALL', 'OK'], ['SET k v', 'OK'])
    cluster.kill(2)
    await caller.expect(['DEL k', /CASSIO_(UNAVAILABLE|TIMEOUT)/])
    cluster.kill(1)
    await caller.expect(['CASSIO.CONSISTENCY ONE', 'OK'], ['DEL k', 1], ['GET k', null])
  }))

test.each([[[0, 1, 2]], [[1, 2]]])(
  'resp: disks %j are full: keys can be deleted or emptied, also in a pipeline',
  (full) =>
    withCallers({ diskReserveBytes: 8 * MIB }, async (cluster, writer) => {
      await writer.expect(['MSET a 1 b 1 c 1 d 1 e 1', 'OK'])
      await writer.pipeline(['SET s 1', 'ZADD z 1 m', 'RPUSH l v', 'HSET h f v'])
      for (const node of full) {
        const { disk } = cluster.machine(node)
        disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
        cluster.kill(node)
      }
      await cluster.run(Promise.all(full.map((node) => cluster.restart(node))))
      await cluster.advance(3_000)
      const caller = new Caller(await RespClient.dial(cluster), cluster)
      await new Caller(await RespClient.dial(cluster), cluster).expect(['SET f 1', /^ERR CASSIO_/])
      await caller.expect(['DEL a b', /DISK_FULL .* delete one key with each/], ['DEL a', 1])
      const beganMs = cluster.simulation.nowMs
      expect(await caller.pipeline(['DEL b', 'DEL c', 'DEL d', 'DEL e'])).toEqual([1, 1, 1, 1])
      expect(cluster.simulation.nowMs - beganMs).toBeLessThan(1_000)
      const emptying = ['GETDEL s', 'ZREM z m', 'LTRIM l 1 0', 'HDEL h f']
      expect(await caller.pipeline(emptying)).toEqual(['1', 1, 'OK', 1])
    }),
)

test.each(['pause', 'cut'])('resp: a node misses writes in a %s: no false `expired`', (fault) =>
  withCallers({}, async (cluster, _, listener, writer) => {
    await listener.ask('SUBSCRIBE __keyevent@0__:expired')
    const keys = (name: string) => Array.from({ length: 12 }, (_, i) => `${name}${i}`)
    const [renewed, deleted, left] = [keys('renewed'), keys('deleted'), keys('left')]
    await writer.pipeline([...renewed, ...deleted].map((key) => `SET ${key} v PX 3000`))
    await writer.pipeline(left.map((key) => `SET ${key} v PX 14000`))
    await writer.pipeline(left.slice(6).map((key) => `APPEND ${key} v`))
    await cluster.advance(500)
    if (fault === 'pause') cluster.pause(0)
    else cluster.partition([[0], [1, 2]])
    await writer.pipeline(renewed.map((key) => `SET ${key} v PX 600000`))
    await writer.expect([`DEL ${deleted.join(' ')}`, deleted.length])
    await cluster.advance(5_000)
    if (fault === 'pause') cluster.resume(0)
    else cluster.heal()
    await cluster.advance(10_000)
    const expected = left.map((key) => `__keyevent@0__:expired ${key}`)
    expect((await messagesOf(listener)).sort()).toEqual(expected.sort())
  }),
)

test('resp: notifications of one class, with large collections: only that class', () =>
  withCallers({ smallCollectionBytesMax: 0 }, async (cluster, listener, writer) => {
    const big = 'v'.repeat(100_000)
    await writer.pipeline([`HSET hash f ${big}`, `RPUSH list ${big}`])
    await listener.ask('CONFIG SET notify-keyspace-events Eh')
    await listener.ask('SUBSCRIBE __keyevent@0__:set')
    await writer.pipeline(['HSET hash g v', 'RPUSH list v', 'SET text v'])
    await cluster.advance(1_000)
    expect(await messagesOf(listener)).toEqual(['__keyevent@0__:set hash'])
  }))
