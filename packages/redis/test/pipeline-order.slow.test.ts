import { byTier } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import { ON_KEYS, withKeys } from './permissions/examples'
import { Caller } from './permissions/support'
import type { Answer } from './reply-parser'
import { RespClient } from './resp-client'

/** The commands that create a key, by the letter of its type. */
const CREATING: Readonly<Record<string, readonly string[]>> = {
  s: ['APPEND $ 7'],
  h: ['HSET $ f v'],
  l: ['RPUSH $ v v'],
  e: ['SADD $ v'],
  z: ['ZADD $ 1 v'],
  x: ['XADD $ 1-1 f v', 'XGROUP CREATE $ g 0', 'XGROUP CREATECONSUMER $ g c'],
}
const SCANS = ['keys $s*', 'dbsize $s', 'randomkey $s', 'scan 0 COUNT 10000 $s']
/** Their answers show times or stamps. */
const VARYING = /^(cassio\.explain|xadd|xinfo)/
const NODES = byTier(1, 3)

/** `permissions/every-command` checks that `ON_KEYS` has every command with a key. */
const CASES = [...ON_KEYS, ...SCANS.map((line) => line.split(' '))].map((words, i) => {
  const keys = words.flatMap((word) => /^\$([a-z]\d?)/.exec(word)?.[1] ?? [])
  const sent = i < ON_KEYS.length || words[0] === 'keys' ? words : words.slice(0, -1)
  return { request: withKeys(sent, () => ''), keys }
})

function shown(request: readonly string[], answers: readonly Answer[]): string[] {
  const line = request.join(' ')
  const text = JSON.stringify(answers, (_, each) => (each instanceof Error ? each.message : each))
  if (!VARYING.test(line)) return [line, text]
  // The replica outside a write's quorum may or may not have the write when it is asked to explain.
  const decided = text.replace(/"votes".*?(?="outcome")|"rule".*?(?="purge")/g, '')
  return [line, decided.replace(/[\w.:]*\d[\w.:]*/g, '#')]
}

test('resp: every command with a key, in a pipeline or in MULTI: it keeps its place', async () => {
  await withCluster({ nodes: NODES, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const caller = new Caller(await RespClient.dial(cluster), cluster)
    for (const { request, keys } of CASES) {
      // Each of these has a single key, so it waits for no more than it must.
      const before = keys.flatMap((key) => CREATING[key[0]!]!.map((line) => line.replace('$', key)))
      const after = keys.flatMap((key) => [`TYPE ${key}`, `DEL ${key}`])
      const requests = [...before, request, ...after]
      const inTurn: Answer[] = []
      for (const each of requests) inTurn.push(await caller.ask(each))
      const expected = shown(request, inTurn)
      expect(shown(request, await caller.pipeline(requests))).toEqual(expected)
      await caller.ask('UNWATCH')
      if (request[0] === 'watch') continue
      const answers = await caller.pipeline(['MULTI', ...requests, 'EXEC'])
      // Replicas never store a state within a transaction, so this shows the committed state.
      if (request[0] === 'cassio.explain') inTurn[before.length] = await caller.ask(request)
      expect(shown(request, answers.at(-1) as Answer[])).toEqual(shown(request, inTurn))
    }
  })
})

test('resp: OBJECT and MEMORY in MULTI: the transaction stays atomic', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const caller = new Caller(await RespClient.dial(cluster), cluster)
    await caller.ask('SET k old')
    await cluster.advance(3_000)
    const lines = ['OBJECT IDLETIME k', 'SET k 1', 'OBJECT IDLETIME k', 'MEMORY USAGE k', 'DEL k']
    const answers = await caller.pipeline(['MULTI', ...lines, 'EXEC'])
    expect(answers.at(-1)).toEqual([3, 'OK', 0, 34, 1])
  })
})

test.each([1, 3])('resp: PUBLISH in a pipeline: follows the writes before it, %d nodes', (nodes) =>
  withCluster({ nodes, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const [writer, reader, subscriber] = await Promise.all(
      [0, 1, 2].map(() => RespClient.dial(cluster)),
    )
    await cluster.run(subscriber!.ask('SUBSCRIBE', 'changes'))
    const keys = ['a', 'b', 'c']
    const lines = keys.flatMap((key) => [`INCR ${key}`, `PUBLISH changes ${key}`])
    writer!.write([...lines, 'PUBLISH changes c', ''].join('\r\n'))
    for (const key of [...keys, 'c']) {
      expect(await cluster.run(subscriber!.next())).toEqual(['message', 'changes', key])
      expect(await cluster.run(reader!.ask('GET', key))).toBe('1')
    }
  }),
)

test('resp: a lock is taken and freed in pipelines: it excludes', () =>
  withCluster({ seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const clients = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
    const work = async (client: RespClient) => {
      const send = (first: string, second: string) => {
        client.write(`${first}\r\n${second}\r\n`)
        return Promise.all([client.next(), client.next()])
      }
      for (let done = 0; done < 40; ) {
        const [taken, total] = await send('SET lock me NX', 'GET total')
        if (taken !== 'OK') continue
        await send(`SET total ${Number(total) + 1}`, 'DEL lock')
        done += 1
      }
    }
    await cluster.run(Promise.all(clients.map(work)))
    expect(await cluster.run(clients[0]!.ask('GET', 'total'))).toBe('120')
  }))

test.each(['DEL $', 'LPUSH $ v', 'SET $ v NX GET'])(
  'resp: %s on 200 keys: they share rounds',
  (line) =>
    withCluster({ seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const caller = new Caller(await RespClient.dial(cluster), cluster)
      const timeOf = async (prefix: string, count: number) => {
        const keys = Array.from({ length: count }, (_, i) => `${prefix}${i}`)
        if (line.startsWith('DEL')) await caller.pipeline(keys.map((key) => `SET ${key} v`))
        const beganMs = cluster.simulation.nowMs
        const answers = await caller.pipeline(keys.map((key) => line.replace('$', key)))
        expect(new Set(answers)).toEqual(new Set([line.startsWith('SET') ? null : 1]))
        return cluster.simulation.nowMs - beganMs
      }
      expect(await timeOf('many', 200)).toBeLessThan(40 * (await timeOf('one', 1)))
    }),
)
