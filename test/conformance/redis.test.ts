import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Answer } from '../../packages/redis/test/reply-parser'
import { Cluster } from '../integration/processes'
import { Cleanup } from '../integration/world'
import { comparable } from './compare'
import { RawRedis, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const PASSWORD = 'a-secret-of-some-length'

/** Requests that both must answer alike, to the byte. */
const SAME = `
  PING | PING hello | PING a b | ECHO hello | ECHO | UNWATCH | EXEC | EXEC x | DISCARD | MULTI x | WATCH
  WATCH w | SET w 1 | EXEC | MULTI | GET w | EXEC | DEL w | XADD w 0 a b c | XADD w 0 a b | EXISTS w
  SELECT 100 | SELECT -1 | SELECT x | SELECT 2147483648 | SELECT 0 | CLIENT GETNAME
  CLIENT SETNAME me | CLIENT GETNAME | CLIENT SETNAME | CLIENT FOO | CONFIG FOO | CONFIG | COMMAND FOO
  CONFIG GET save | CONFIG GET nothing | AUTH x | AUTH user x | AUTH default x | AUTH a b c
  HELLO 4 | HELLO x | HELLO 3 FOO | HELLO 3 AUTH x y | HELLO 3 SETNAME
  CLIENT LIST TYPE pubsub | CLIENT LIST TYPE foo | CLIENT LIST ID x | CLIENT LIST ID 999999 | CLIENT LIST FOO
  GET | GET a | SET a | SET a 1 | GET a | SET a 2 GET | SET a 3 KEEPTTL | TTL a | PTTL a | EXPIRETIME a
  SET a 1 EX 100 | TTL a | SET a 2 KEEPTTL | TTL a | SET a 3 | TTL a | SET b 1 GET | GETSET a 4 | GET a
  SET a 1 EX 0 | SET a 1 EX -1 | SET a 1 EX x | SET a 1 EX | SET a 1 EX 1 PX 1 | SET a 1 KEEPTTL EX 1
  SET a 1 EX 9223372036854775807 | SET a 1 PX 9223372036854775807 | SET a 1 EX 9223372036854775808
  SET a 1 EX 100 EX 5000 | TTL a | SET a 1 PX 100 PX 100000 | TTL a | SET a 1 EX 1 EX x | SET a 1 EX 5 PX 5 EX 5
  SET a 1 EX 01 | SET a 1 EX +1 | SET a 1 NX XX | SET a 1 PERSIST | SET a 1 FOO | SET a 1 PXAT 1 | GET a
  SETEX a 0 v | SETEX a x v | SETEX a 100 v | TTL a | PSETEX a 100000 v | TTL a | PSETEX a -1 v
  GETEX a | GETEX a PERSIST | TTL a | GETEX a EX 50 | TTL a | GETEX a EX 1 PERSIST | GETEX a FOO
  GETEX a EX 100 EX 5000 | TTL a | GETEX none EX 0 | GETEX none EX x | GETEX none EX | GETEX a EX x
  GETEX a EX 0 | GETEX a EXAT 1 | GET a | GETDEL b | GETDEL b | GETDEL
  MSET a 1 b 2 a 3 | MGET a b c a | MGET | MSET a | MSET a 1 b | EXISTS a a b c | TOUCH a c
  SET a hello | GETRANGE a 0 -1 | GETRANGE a 1 2 | GETRANGE a -3 -2 | GETRANGE a 0 -100 | GETRANGE a -100 100
  GETRANGE a 3 1 | GETRANGE a -1 -3 | GETRANGE a x 1 | GETRANGE a 1 | GETRANGE none 0 -1 | SUBSTR a 1 3 | SUBSTR a
  MEMORY USAGE none | MEMORY USAGE a SAMPLES | MEMORY USAGE a SAMPLES x | MEMORY USAGE a FOO 1 | MEMORY | MEMORY FOO
  STRLEN a | STRLEN none | TYPE a | TYPE none | DEL a a c | UNLINK b | DEL | EXISTS a b
  SET a 1 | EXPIRE none 10 | EXPIRE a 100 GT | EXPIRE a 100 XX | EXPIRE a 100 NX | EXPIRE a 50 NX
  EXPIRE a 50 GT | EXPIRE a 200 LT | EXPIRE a 200 gt | TTL a | EXPIRE a 300 XX GT | TTL a | PERSIST a
  PERSIST a | EXPIRE a 900 LT | TTL a | EXPIRE a 1 NX XX | EXPIRE a 1 GT LT | EXPIRE a 1 FOO | EXPIRE a x
  EXPIRE a 9223372036854775807 | EXPIRE a -9223372036854775808 | PEXPIRE a 9223372036854775807
  EXPIREAT a 33177117420 | EXPIRETIME a | PEXPIREAT a 33177117420123 | PEXPIRETIME a | EXPIRETIME a
  PEXPIRE a -9223372036854775808 | EXISTS a | SET a 1 | PEXPIRE a -9223372036854775809
  EXPIRE a -1 | GET a | TTL a | PERSIST a | SET a 1 | PEXPIREAT a 1 | EXISTS a
  SET user:1 a | SET user:2 b | SET user:30 c | DBSIZE | KEYS user:? | KEYS *[3-5]? | KEYS \\* | KEYS [^u]*
  SCAN 0 COUNT 1000 | SCAN 0 MATCH user:3* COUNT 1000 | SCAN 0 TYPE string COUNT 1000 | SCAN 0 TYPE list
  SCAN x | SCAN 0 COUNT 0 | SCAN 0 COUNT x | SCAN 0 FOO | SCAN 0 MATCH | SCAN
  SET n 5 | INCR n | DECR n | INCRBY n 10 | DECRBY n 3 | INCRBY n x | INCRBYFLOAT n 0.5 | GET n | INCR n | SETNX n 1
  SETNX o 1 | SET o 2 NX | SET o 2 XX | SET o 3 XX GET | SET p 1 NX GET | APPEND o abc | SETRANGE o 6 x | GET o
  SETRANGE q 0 a | SETRANGE o -1 x | INCR o | SET n 9223372036854775807 | INCR n | DECRBY n -9223372036854775808
  MULTI | SET t 1 | INCR t | LPUSH t a | GET t | EXEC | WATCH t | MULTI | SET t 5 | EXEC | MULTI | FOO | EXEC
  MULTI | GET t x | DISCARD | MULTI | MULTI | WATCH t | DISCARD | LPUSH l a b c | LRANGE l 0 -1 | LMOVE l l LEFT RIGHT
  RPOPLPUSH l m | BLPOP m 1 | BLPOP none 0.01 | LPOP l 5 | HSET h a 1 b 2 | HGETALL h | HINCRBY h a 5 | GET h
  ZADD z 1 a 2.5 b | ZRANGE z 0 -1 WITHSCORES | ZSCORE z b | ZPOPMIN z 5 | ZADD z 1 x INCR | TYPE z | SADD s a | SMEMBERS s
  XADD x 1-1 a 1 | XADD x 1-* b 2 | XRANGE x - + | XLEN x | XDEL x 1-1 | XREVRANGE x + - COUNT 1 | XREAD STREAMS x 0
  MSETNX ma 1 mb 2 | MSETNX mb 3 mc 3 | MSETNX mb | MGET ma mb mc | RENAME ma md | RENAME ma md | RENAMENX mb md | GET md
  RENAMENX md md | RENAME md md | COPY md me | COPY md me | COPY md me REPLACE | COPY md md | COPY md me DB 0 FOO | COPY mx me
  SADD sa a b | SADD sb b c | SMOVE sa sb a | SMOVE sa sb x | SMOVE sa md b | SMOVE sx sb a | SINTERSTORE sc sa sb | SCARD sc
  SUNIONSTORE sc sa sb | SDIFFSTORE sc sa sb | EXISTS sc | SINTERSTORE sc md | MULTI | MSET ma 5 mb 6 | DEL ma mb mc
  RPUSH mq a b | LMOVE mq mr LEFT RIGHT | LMOVE mq md LEFT RIGHT | BLPOP mx mq 0 | XREAD STREAMS x 0 | PING | EXEC | LRANGE mr 0 -1
  EVAL x | EVAL x y | EVAL x -1 | EVAL x 1 | SCRIPT EXISTS a | EVALSHA a 0 | PUBLISH a b | SUBSCRIBE a | UNSUBSCRIBE a
  COMMAND GETKEYS MSET a 1 b 2 | COMMAND GETKEYS GET | COMMAND GETKEYS PING x | COMMAND GETKEYS FOO x
  FLUSHDB FOO | FLUSHDB SYNC ASYNC | FLUSHDB | DBSIZE | SET a 1 | FLUSHALL ASYNC | EXISTS a | SET a 1 | FLUSHALL SYNC
  GET a | FOO | foo a b | TIME x | COMMAND COUNT x | RESET | CLIENT GETNAME | QUIT
`

/** The same, where a password is asked for. */
const SAME_WITH_PASSWORD = `
  GET a | SET a 1 | PING | MULTI | HELLO | HELLO 3 | HELLO 9 | HELLO x | HELLO 3 SETNAME x | HELLO 3 FOO
  HELLO 3 AUTH x | HELLO 3 AUTH x y | HELLO 3 AUTH default y FOO | AUTH | AUTH x | AUTH default x | AUTH a b c
  AUTH other ${PASSWORD} | RESET | AUTH ${PASSWORD} | SET a 1 | AUTH x | GET a | RESET | GET a
  AUTH default ${PASSWORD} | GET a | QUIT
`

/** What docs/reference/redis-commands.md says to differ: the request, Redis' answer, ours. */
const DIFFERENT: readonly (readonly [request: string, redis: unknown, ours: unknown])[] = [
  ['SET n 1', 'OK', 'OK'],
  ['GEOADD x 1 2 m', 1, 'ERR CASSIO_INVALID GEOADD is not supported by Cassiopeia'],
  ['SELECT 1', 'OK', 'ERR DB index is out of range'],
  ['GET n', null, expect.stringContaining('could not be selected')],
  ['SELECT 0', 'OK', 'OK'],
  ['SCAN 5000000', ['0', ['n', 'x']], 'ERR invalid cursor'],
]

function plain(answer: unknown): unknown {
  if (answer instanceof Error) return answer.message
  // Keys come in an order of their own.
  return Array.isArray(answer)
    ? answer.map((each) => (Array.isArray(each) ? each.sort() : each))
    : answer
}

/** Asks both, one request after the other. */
async function answersOf(script: string, both: readonly RawRedis[]): Promise<string[][]> {
  const pairs: string[][] = [[], []]
  const requests = script.split(/[|\n]/).map((each) => each.trim())
  for (const request of requests.filter((each) => each !== '')) {
    const words = request.split(/ +/)
    const replies = await Promise.all(both.map((connection) => connection.reply(...words)))
    for (const [i, answer] of comparable(words, replies).entries()) {
      pairs[i]!.push(`${request} => ${answer}`)
    }
  }
  return pairs
}

describe('conformance: Redis itself', () => {
  testWith('redis-server')('conformance: the same requests: the same answers', async () => {
    const cluster = await Cluster.start(cleanup)
    const addresses = [await startRedis(cleanup), cluster.addresses[0]!]
    const [redis, ours] = await Promise.all(addresses.map((address) => RawRedis.open(address)))
    for (const [request, expected, found] of DIFFERENT) {
      const words = request.split(' ')
      const answers = [plain(await redis!.ask(...words)), plain(await ours!.ask(...words))]
      expect([request, ...answers]).toEqual([request, expected, found])
    }
    for (const connection of [redis!, ours!]) {
      await connection.ask('FLUSHALL')
      connection.close()
    }
    for (const version of [2, 3]) {
      const both = await Promise.all(addresses.map((address) => RawRedis.open(address)))
      cleanup.add(() => both.map((connection) => connection.close()))
      for (const connection of both) await connection.ask('HELLO', version)
      const [theirs, own] = await answersOf(SAME, both)
      expect([version, own]).toEqual([version, theirs])
    }
  })

  testWith('redis-server')('conformance: with a password: refused in the same words', async () => {
    const file = join(await cleanup.directory(), 'secret')
    await writeFile(file, PASSWORD, { mode: 0o600 })
    const secret = { text: PASSWORD, file }
    const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1 }, secret)
    const addresses = [
      await startRedis(cleanup, ['--requirepass', PASSWORD]),
      cluster.addresses[0]!,
    ]
    const both = await Promise.all(addresses.map((address) => RawRedis.open(address)))
    cleanup.add(() => both.map((connection) => connection.close()))
    const [theirs, own] = await answersOf(SAME_WITH_PASSWORD, both)
    expect(own).toEqual(theirs)
  })

  testWith('redis-server')(
    'conformance: COMMAND INFO: arity, flags and keys as in Redis',
    async () => {
      const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1 })
      const redis = await RawRedis.open(await startRedis(cleanup))
      const ours = await RawRedis.open(cluster.addresses[0]!)
      cleanup.add(() => [redis, ours].map((connection) => connection.close()))
      const all = (await ours.ask('COMMAND', 'LIST')) as string[]
      // EXEC counts its arguments itself, since it ends a transaction also when they are too many.
      // Redis has SENTINEL only when it runs as a Sentinel.
      const names = all.filter((name) => !/^(cassio\..*|exec|sentinel)$/.test(name))
      expect(names.length).toBeGreaterThan(40)
      const [theirs, own] = await Promise.all(
        [redis, ours].map(async (connection) => {
          const infos = (await connection.ask('COMMAND', 'INFO', ...names)) as Answer[][]
          return infos.map((info) => info.slice(0, 6))
        }),
      )
      expect(own).toEqual(theirs)
    },
  )
})
