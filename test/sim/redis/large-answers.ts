import { isDeepStrictEqual } from 'node:util'
import type { Answer } from '../../../packages/redis/test/reply-parser'
import { RespClient } from '../../../packages/redis/test/resp-client'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'
import { FORMS, type Request } from './forms'

/** Each answer is far below the node's limits, and the answers of a pipeline are far above them. */
const CALLS = 30
const NODE = { outputBytesMax: 1_200_000, answerBytesMax: 2_000_000 }
const PARTS = ['a', 'b', 'c'].map((letter) => letter.repeat(25_000))
const TEXT = PARTS.join('')
const FIELDS = PARTS.flatMap((part, i) => [`f${i}`, part])
const PATIENCE_MS = 30_000

/** The request that fills a key, the request that is judged, and its answer. */
type Call = (key: string) => readonly [fill: Request, ask: Request, answer: Answer]

const CALL_KINDS = {
  GET: (key) => [['SET', key, TEXT], ['GET', key], TEXT],
  GETDEL: (key) => [['SET', key, TEXT], ['GETDEL', key], TEXT],
  GETSET: (key) => [['SET', key, TEXT], ['GETSET', key, TEXT], TEXT],
  MGET: (key) => [
    ['SET', key, TEXT],
    ['MGET', key, 'none', key],
    [TEXT, null, TEXT],
  ],
  HGETALL: (key) => [['HSET', key, ...FIELDS], ['HGETALL', key], FIELDS],
  LRANGE: (key) => [['RPUSH', key, ...PARTS], ['LRANGE', key, 0, -1], PARTS],
  LPOP: (key) => [['RPUSH', key, ...PARTS], ['LPOP', key, 3], PARTS],
  LMPOP: (key) => [
    ['RPUSH', key, TEXT],
    ['LMPOP', 2, 'none', key, 'LEFT'],
    [key, [TEXT]],
  ],
  SPOP: (key) => [['SADD', key, TEXT], ['SPOP', key, 5], [TEXT]],
  SUNION: (key) => [['SADD', key, TEXT], ['SUNION', key, 'none'], [TEXT]],
  XRANGE: (key) => [['XADD', key, 1, ...FIELDS], ['XRANGE', key, '-', '+'], [['1-0', FIELDS]]],
  XREAD: (key) => [
    ['XADD', key, 1, ...FIELDS],
    ['XREAD', 'STREAMS', key, 'none', 0, 0],
    [[key, [['1-0', FIELDS]]]],
  ],
} satisfies Record<string, Call>

/**
 * A client sends a pipeline whose answers exceed the node's memory for answers, and reads them
 * sooner or later. It must get every answer, even beside a client that reads nothing.
 */
export const playLargeAnswers: Workload = (seed) => {
  const pick = picker(seed, 'large answers')
  const scene = {
    nodes: pick([1, 1, 3]),
    outputPauseBytes: pick([100_000, 8 << 20]),
    kinds: [pick(namesOf(CALL_KINDS)), pick(namesOf(CALL_KINDS))],
    form: pick(['plain', ...namesOf(FORMS)] as const),
    reads: pick(['at once', 'after a second', 'after sending'] as const),
    isBehindBlpop: pick([false, false, true]),
    neighbour: pick([undefined, pick(namesOf(CALL_KINDS))]),
    hasManyNames: pick([false, false, false, true]),
  }
  const callsOf = (prefix: string, kinds: typeof scene.kinds) =>
    Array.from({ length: CALLS }, (_, i) => CALL_KINDS[pick(kinds)](`${prefix}${i}`))
  const calls = callsOf('k', scene.kinds)
  const unread = scene.neighbour === undefined ? [] : callsOf('n', [scene.neighbour])
  const node = { ...NODE, outputPauseBytes: scene.outputPauseBytes }
  return onCluster({ seed, nodes: scene.nodes, node }, async (cluster) => {
    const { simulation } = cluster
    const [client, other, neighbour] = [
      await RespClient.dial(cluster),
      await RespClient.dial(cluster),
      await RespClient.dial(cluster),
    ]
    for (const [fill] of [...calls, ...unread]) await other.ask(...fill)
    neighbour.pause()
    for (const [, ask] of unread) void neighbour.ask(...ask)

    const asked: [name: unknown, found: Promise<Answer>, expected: Answer][] = []
    const send = (request: Request, answer: Answer) =>
      asked.push([request[0], client.ask(...request), answer])
    if (scene.reads !== 'at once') client.pause()
    if (scene.isBehindBlpop) send(['BLPOP', 'gate', 0], ['gate', 'open'])
    for (const [, ask, answer] of calls) {
      asked.push([ask[0], FORMS[scene.form](client, ask), answer])
      // The requests must not fit into the sockets' buffers either.
      if (scene.reads === 'after sending') send(['SET', 'padding', TEXT], 'OK')
    }
    const play = async (): Promise<string | undefined> => {
      while (scene.reads === 'after sending' && client.unsentBytes > 0) await simulation.sleep(50)
      if (scene.reads === 'after a second') await simulation.sleep(1_000)
      if (scene.isBehindBlpop) await other.ask('RPUSH', 'gate', 'open')
      client.resume()
      for (const [name, answer, expected] of asked) {
        const found = await answer
        if (!isSame(name, found, expected)) return `${name}: ${`${found}`.slice(0, 200)}`
      }
      return scene.hasManyNames ? listNames(client) : undefined
    }
    const fault = await Promise.race([play(), simulation.sleep(PATIENCE_MS).then(() => 'it hangs')])
    return fault && `unanswered: ${JSON.stringify(scene)}: ${fault}`
  })
}

/** The fields of a hash have no order. */
function isSame(name: unknown, found: Answer, expected: Answer): boolean {
  if (name !== 'HGETALL' || !Array.isArray(found)) return isDeepStrictEqual(found, expected)
  const pairs = found.flatMap((field, i) => (i % 2 === 0 ? [[field, found[i + 1]]] : []))
  return isDeepStrictEqual(pairs.sort().flat(), expected)
}

/** DBSIZE and a selective KEYS have small answers, however large all names are together. */
async function listNames(client: RespClient): Promise<string | undefined> {
  const before = await client.ask('DBSIZE')
  const names = Array.from({ length: 1_500 }, (_, i) => `${i}:`.padEnd(1_000, 'x'))
  await Promise.all(names.map((name) => client.ask('SET', name, 1)))
  const found = await Promise.all([client.ask('DBSIZE'), client.ask('KEYS', '7:*')])
  const isRight = isDeepStrictEqual(found, [Number(before) + names.length, [names[7]]])
  return isRight ? undefined : `DBSIZE and KEYS: ${`${found}`.slice(0, 200)}`
}
