import type { SimulatedCluster } from '@cassiopeia/server'
import { IS_DEEP } from '../../../../test/tiers'
import { withCluster } from '../../../kv/test/node/support'
import { createKeyspaces } from '../../../server/test/protocols/keyspace-support'
import { CALL, fill, ON_KEYS, versionsOf, withKeys } from '../permissions/examples'
import { Caller } from '../permissions/support'
import type { Answer } from '../reply-parser'
import { RespClient } from '../resp-client'

/** Their answers show the time, or the partition. */
const VARYING = /^(cassio\.|memory|object idletime|move|xadd|xinfo|xpending)/
const MORE = [
  ...['keys *', 'keys s*', 'dbsize', 'scan 0 COUNT 10000 TYPE hash', 'scan 0 MATCH x* COUNT 10000'],
  ...['xreadgroup GROUP none c STREAMS x >', 'xgroup setid x none 0', 'xclaim x none c 0 1-1'],
  ...['zunion 0 z', 'zunionstore z2 3 z', 'sintercard x e', 'lmpop 3 l LEFT', 'eval return(1) 2 s'],
  ...['sort l STORE', 'xread STREAMS x', 'memory help', 'object help', 'set s s', 'lmpop 1 1 1'],
  ...['eval return{KEYS[1],ARGV[1]} 1 s s', 'sort l ALPHA GET h*->f GET *'],
  "eval redis.call('set',KEYS[1],KEYS[1])return(redis.call('get',KEYS[1])) 1 s",
  "eval redis.call('set','new',1)redis.call('del','s')return(#redis.call('keys','*')) 0",
].map((line) => line.split(' '))
const REQUESTS = [...ON_KEYS.map((words) => withKeys(words, () => '')), ...MORE]
const WAYS: Readonly<Record<string, (words: string[]) => string[][]>> = {
  'by itself': (words) => [words],
  'from a script': (words) => [['EVAL', CALL, '0', ...words]],
  'in a transaction': (words) => [['MULTI'], words, ['EXEC']],
}

/** The gate sends every request by itself, and a quarter of them in each of the other ways. */
function requestsFor(way: string): string[][] {
  const turn = Object.keys(WAYS).indexOf(way)
  return REQUESTS.filter((_, i) => IS_DEEP || turn === 0 || i % 4 === turn)
}

/** Sends each request to fresh keys. @returns its answers, and the keys that it leaves. */
async function answersOf(caller: Caller, way: string): Promise<Answer[]> {
  const all: Answer[] = []
  for (const words of requestsFor(way)) {
    const types = words.flatMap((word) => /^([shlezx])(\d|\*.*)?$/.exec(word)?.[1] ?? [])
    await fill(caller, '', types.length === 0 ? 'sh' : types.join(''))
    const answers: Answer[] = []
    for (const request of WAYS[way]!(words)) answers.push(await caller.ask(request))
    await caller.ask('UNWATCH')
    const line = words.join(' ')
    const keys = (await caller.ask('KEYS *')) as string[]
    if (keys.length > 0) await caller.ask(['DEL', ...keys])
    expect(JSON.stringify(answers)).not.toContain('cassiopeia-k')
    all.push([line, VARYING.test(line) ? [] : answers, keys])
  }
  return all
}

async function dial(cluster: SimulatedCluster): Promise<Caller> {
  return new Caller(await RespClient.dial(cluster), cluster)
}

test.each(Object.keys(WAYS))(
  'resp keyspaces: every command %s: answers as in keyspace 0, whose keys stay as they are',
  async (way) => {
    const options = { nodes: 1, seed: 'every command', node: { partitionBits: 10 } }
    let expected: Answer[] = []
    await withCluster(options, async (cluster) => {
      expected = await answersOf(await dial(cluster), way)
    })
    await withCluster(options, async (cluster) => {
      await createKeyspaces(cluster, 'shop')
      const [inShop, outside] = [await dial(cluster), await dial(cluster)]
      await fill(outside, '')
      await outside.ask('MSET s2 a s3 b l2 c e2 d e3 e z2 f z3 g new h classified i v j')
      const before = await versionsOf(outside, '')
      await inShop.expect(['SELECT shop', 'OK'])
      expect(await answersOf(inShop, way)).toEqual(expected)
      expect(await versionsOf(outside, '')).toEqual(before)
    })
  },
)
