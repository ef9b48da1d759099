import { createHash } from 'node:crypto'
import { testSeeds } from '../../../test/seed'
import { withCluster } from '../../kv/test/node/support'
import { askerOf } from '../../kv/test/services/collections/support'
import { SeededRandom } from '../../protocol/test/support'
import { createKeyspaces } from '../../server/test/protocols/keyspace-support'

const NODE = { partitionBits: 10 }
const NAMES = ['a1', 'a2', 'a3', 'b1', 'b2']
const LUA = `local replies = {}
for i, line in ipairs(ARGV) do
  local words = {}
  for word in string.gmatch(line, '%S+') do words[#words + 1] = word end
  replies[i] = redis.call(unpack(words))
end
return replies`

/** Draws commands, each with a check of its reply by the model: the type of each key. */
function draw(random: SeededRandom, types: Map<string, string>): [string, (reply: never) => void] {
  const name = random.pick(NAMES)
  const all = [...types.keys()].sort()
  const having = (isWanted: (key: string) => boolean) => {
    const wanted = all.filter(isWanted)
    return (reply: string[]) => expect([...reply].sort()).toEqual(wanted)
  }
  const kind = random.pick(['SET', 'SADD', 'DEL', 'DEL', 'DBSIZE', 'KEYS', 'SCAN', 'RANDOMKEY'])
  if (kind === 'DBSIZE') return [kind, (reply) => expect(reply).toBe(all.length)]
  if (kind === 'KEYS') return ['KEYS a*', having((key) => key.startsWith('a'))]
  if (kind === 'RANDOMKEY') {
    return [kind, (reply) => expect(all.length > 0 ? all : [null]).toContain(reply)]
  }
  if (kind === 'SCAN') {
    const [option, check] = random.pick([
      ['MATCH b*', having((key) => key.startsWith('b'))],
      ['TYPE set', having((key) => types.get(key) === 'set')],
    ] as const)
    return [`SCAN 0 COUNT 100 ${option}`, (reply) => check(reply[1])]
  }
  const isSet = kind === 'SADD' && types.get(name) !== 'string'
  if (kind === 'DEL') types.delete(name)
  else types.set(name, isSet ? 'set' : 'string')
  return [kind === 'DEL' ? `DEL ${name}` : `${isSet ? 'SADD' : 'SET'} ${name} x`, () => {}]
}

testSeeds('scans in MULTI and scripts: show the earlier changes', 1, async (seed) => {
  await withCluster({ nodes: 1, seed, node: NODE }, async (cluster) => {
    await createKeyspaces(cluster, 'shop')
    const [ask, random, types] = [await askerOf(cluster), new SeededRandom(seed), new Map()]
    await ask('SET', 'a1', 'in another keyspace')
    await ask('SELECT', 'shop')
    for (let round = 0; round < 30; round += 1) {
      const drawn = Array.from({ length: 12 }, () => draw(random, types))
      const lines = drawn.map(([line]) => line)
      const script = ['EVAL', LUA, 0, ...lines]
      const exec = async (commands: (string | number)[][]) => {
        for (const words of [['MULTI'], ...commands]) await ask(...words)
        return (await ask('EXEC')) as unknown[][]
      }
      const ways = [
        () => exec(lines.map((line) => line.split(' '))),
        () => ask(...script),
        async () => (await exec([script]))[0],
      ]
      const replies = (await ways[round % 3]!()) as unknown[]
      for (const [i, [, check]] of drawn.entries()) check(replies[i] as never)
    }
  })
})

test('SCAN in a script: returns each key that the script has created on one page', () =>
  withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    const ask = await askerOf(cluster)
    for (let i = 0; i < 30; i += 1) await ask('SET', `old${i}`, 1)
    const script = `for i = 0, 29 do redis.call('SET', 'new' .. i, 1) end
      local cursor, found = '0', {}
      repeat
        local page = redis.call('SCAN', cursor, 'COUNT', 5)
        cursor = page[1]
        for _, key in ipairs(page[2]) do found[#found + 1] = key end
      until cursor == '0'
      return found`
    const found = (await ask('EVAL', script, 0)) as string[]
    expect(found.sort()).toEqual(((await ask('KEYS', '*')) as string[]).sort())
    expect(found).toHaveLength(60)
  }))

test('SCRIPT LOAD in MULTI: a later EVALSHA finds the script', () =>
  withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    const ask = await askerOf(cluster)
    const sha1 = createHash('sha1').update('return(7)').digest('hex')
    const lines = ['MULTI', 'SCRIPT LOAD return(7)', `EVALSHA ${sha1} 0`, 'DBSIZE']
    for (const line of lines) await ask(...line.split(' '))
    expect(await ask('EXEC')).toEqual([sha1, 7, 0])
  }))

test('SCAN in MULTI with a wrong cursor: is its own error, and the other commands take effect', () =>
  withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
    const ask = await askerOf(cluster)
    for (const line of ['MULTI', 'SET a 1', 'SCAN x', 'INCR a']) await ask(...line.split(' '))
    expect(String(await ask('EXEC'))).toMatch(/^OK,.*invalid cursor,2$/)
  }))
