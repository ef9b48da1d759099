import { withCluster } from '../../packages/kv/test/node/support'
import { ON_KEYS } from '../../packages/redis/test/permissions/examples'
import type { Answer } from '../../packages/redis/test/reply-parser'
import { RespClient } from '../../packages/redis/test/resp-client'
import { Cleanup } from '../integration/world'
import { byTier, deepOnly } from '../tiers'
import { RawRedis, startRedis, testWith } from './redis-tools'

/** The commands that create a key, by the letter of its type. */
const CREATING: Readonly<Record<string, readonly string[]>> = {
  s: ['SET $ 7'],
  h: ['HSET $ f v'],
  l: ['RPUSH $ v v'],
  e: ['SADD $ v'],
  z: ['ZADD $ 1 v'],
  x: ['XADD $ 1-1 f v', 'XGROUP CREATE $ g 0', 'XREADGROUP GROUP g c STREAMS $ >'],
}

/** Requests that change nothing or little, although their keys exist. */
const NEARLY_IDLE = `
  set $s v NX; set $s v XX; set $s v NX GET; expire $s 900 XX; expire $s 900 GT; expire $s 0
  getex $s PERSIST; getex $s PXAT 1; setrange $s 0 ""; setbit $s 2 1; setbit $s 0 0
  bitfield $s GET u8 0; bitfield $s SET u8 0 55; bitfield $s INCRBY u8 0 0
  bitfield $s OVERFLOW FAIL INCRBY u8 0 255; rename $s $s; renamenx $s $s; copy $s $s2
  hsetnx $h f w; hdel $h none; lrem $l 0 none; linsert $l BEFORE none w; lpop $l 0; ltrim $l 0 -1
  srem $e none; spop $e 0; smove $e $e2 none; smove $e $e v; smove $e $e2 v
  zadd $z NX 2 v; zadd $z XX 1 none; zadd $z GT 0 v; zadd $z LT 2 v; zadd $z CH 1 v; zincrby $z 0 v
  zadd $z NX INCR 1 v; zrem $z none; zpopmin $z 0; zremrangebyrank $z 5 9; zremrangebyscore $z 5 9
  zremrangebylex $z [a [b; zrangestore $z2 $z 5 9; xadd $x NOMKSTREAM 5-5 f v; xdel $x 9-9
  xtrim $x MAXLEN 9; xtrim $x MINID 0; xack $x g 9-9; xgroup destroy $x none
  xgroup createconsumer $x g c; xgroup delconsumer $x g none
  xreadgroup GROUP g c STREAMS $x >; xclaim $x g c 900000 1-1; xautoclaim $x g c 900000 0
`
  .trim()
  .split(/\s*[;\n]\s*/)
  .map((line) => line.split(' ').map((word) => (word === '""' ? '' : word)))

/** Redis 7 lacks IFEQ, and the others do not act on values. */
const LEFT_OUT = /^(cassio|watch|eval|memory|object)|IFEQ/
/** These change a stream's groups or last id, which Redis does not count as part of its value. */
const CHANGING_GROUPS = /^(xsetid|xack|xgroup|xreadgroup|xclaim|xautoclaim)/
const REQUESTS = [
  ...ON_KEYS.filter(([name]) => !CHANGING_GROUPS.test(name!)),
  ...NEARLY_IDLE,
].filter((words) => !LEFT_OUT.test(words.join(' ')))

type Ask = (...words: string[]) => Promise<Answer>

interface Server {
  readonly writer: Ask
  /** A connection for each key of a request. */
  readonly watchers: readonly Ask[]
  /** Returns the notifications since the last call. */
  notified(): Promise<{ event: string; key: string }[]>
  /** Whether each request is sent between MULTI and EXEC. */
  readonly isInMulti: boolean
}

/** Runs a request on new keys, of which the first `present` exist. Returns what others notice. */
async function signsOf(server: Server, words: readonly string[], present: number, prefix: string) {
  const names = [...new Set(words.filter((word) => /^\$[a-z]\d?$/.test(word)))]
  const keys = names.map((name) => prefix + name.slice(1))
  for (const [i, key] of keys.slice(0, present).entries()) {
    for (const line of CREATING[names[i]![1]!]!) {
      await server.writer(...line.replace('$', key).split(' '))
    }
  }
  await server.notified()
  for (const [i, key] of keys.entries()) await server.watchers[i]!('WATCH', key)
  if (server.isInMulti) await server.writer('MULTI')
  await server.writer(...words.map((word) => word.replace(/^\$(?=[a-z])/, prefix)))
  if (server.isInMulti) await server.writer('EXEC')
  const signs: string[] = []
  for (const { event, key } of await server.notified()) {
    const isFalse =
      /^(set|del)$/.test(event) && (await server.writer('EXISTS', key)) !== Number(event === 'set')
    signs.push(`${isFalse ? `false ${event} of` : 'notifies'} ${key.slice(prefix.length)}`)
  }
  for (const [i, name] of names.entries()) {
    await server.watchers[i]!('MULTI')
    if ((await server.watchers[i]!('EXEC')) === null) signs.push(`aborts ${name.slice(1)}`)
  }
  return signs
}

/** @param open Opens a connection. @param settle Waits until all notifications are sent. */
async function serverOf(
  open: () => Promise<{ ask: Ask; next(): Promise<Answer> }>,
  settle: () => Promise<unknown>,
  isInMulti: boolean,
): Promise<Server> {
  const [writer, listener] = [await open(), await open()]
  const watchers = [await open(), await open(), await open()]
  await listener.ask('PSUBSCRIBE', '__keyevent@0__:*')
  return {
    isInMulti,
    writer: writer.ask,
    watchers: watchers.map(({ ask }) => ask),
    async notified() {
      await settle()
      const found = []
      let answer = (await listener.ask('PING')) as string[]
      for (; answer[0] !== 'pong'; answer = (await listener.next()) as string[]) {
        found.push({ event: answer[2]!.split(':')[1]!, key: answer[3]! })
      }
      return found
    },
  }
}

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

testWith('redis-server').each([
  ['alone', false, {}],
  ...deepOnly<[string, boolean, object]>(
    ['in MULTI', true, {}],
    ['on large collections', false, { smallCollectionBytesMax: 0 }],
  ),
])('conformance: writes %s: abort and notify only if Redis does', async (_, isInMulti, node) => {
  const address = await startRedis(cleanup, ['--notify-keyspace-events', 'AE'])
  const redis = await serverOf(
    async () => {
      const client = await RawRedis.open(address)
      cleanup.add(() => client.close())
      const next = async () => (await client.next()).answer
      return { ask: (...words) => client.ask(...words), next }
    },
    async () => {},
    isInMulti,
  )
  const options = { nodes: byTier(1, 3), seed: 1, node: { partitionBits: 10, ...node } }
  await withCluster(options, async (cluster) => {
    const ours = await serverOf(
      async () => {
        const client = await RespClient.dial(cluster)
        const next = () => cluster.run(client.next())
        return { ask: (...words) => cluster.run(client.ask(...words)), next }
      },
      () => cluster.advance(100),
      isInMulti,
    )
    const wrong: string[] = []
    for (const [i, words] of REQUESTS.entries()) {
      for (const present of [0, 1, 3]) {
        const prefix = `${i}.${present}:`
        const expected = await signsOf(redis, words, present, prefix)
        const signs = await signsOf(ours, words, present, prefix)
        const extra = signs.filter((sign) => !expected.includes(sign))
        if (extra.length > 0) wrong.push(`${words.join(' ')} (${present} exist): ${extra}`)
      }
    }
    expect(wrong).toEqual([])
  })
})
