import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../test/seed'
import { withCluster } from '../../kv/test/node/support'
import { errorText, RespClient } from './resp-client'

const KEYS = ['a', 'b', 'c', 'd', '']
const TIMES = '100 7000 1000000000 1000000001 9223372036854775807 0 -100 0100 +100 1e3 - '.split(
  ' ',
)
const UNITS = ['EX', 'ex', 'PX', 'pX', 'EXAT', 'E', 'NX', 'AX']

function drawRequest(random: KeyedRandom): string[] {
  const pick = (words: readonly string[]) => words[random.below(words.length)]!
  const value = () => String(random.below(1_000))
  const pairs = Array.from({ length: 1 + random.below(4) }, () => [pick(KEYS), value()])
  const words = [
    [pick(['SET', 'set', 'SEX']), pick(KEYS), value(), pick(UNITS), `${pick(TIMES)}`],
    [pick(['SETEX', 'setEx', 'SETNX']), pick(KEYS), pick(TIMES), value()],
    [pick(['MSET', 'mset', 'LSET']), ...pairs.flat()],
  ][random.below(3)]!
  return random.chance(0.1) ? words.slice(0, 1 + random.below(words.length)) : words
}

const seed = chooseSeed()

test(`key requests: random SETs with times and MSETs, seed ${seed}: as by the table of commands`, async () => {
  const run = async (node: { shortcutsOff?: string[] }) => {
    const seen: unknown[] = []
    await withCluster({ nodes: 1, seed, node }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const random = new KeyedRandom(seed, 'requests')
      for (let i = 0; i < 200; i += 1) {
        const words = drawRequest(random)
        const key = words[1] || 'a'
        const asked = [words, ['MGET', ...KEYS.slice(0, -1)], ['TTL', key]]
        const [answer, values, ttl] = await cluster.run(
          Promise.all(asked.map((each) => client.ask(...each))),
        )
        // Virtual time passes differently in the two runs.
        const magnitude = answer === 'OK' ? Math.round(Math.log10(Number(ttl) + 2)) : undefined
        seen.push([words, errorText(answer!), answer === 'OK' ? values : [], magnitude])
        await cluster.run(Promise.all(KEYS.map((each) => client.ask('PERSIST', each))))
      }
    })
    return seen
  }
  expect(await run({})).toEqual(await run({ shortcutsOff: ['redis.plain-requests'] }))
})

test('key requests: pipelines of large SETs to a small store: none is refused', async () => {
  const node = { memoryBytesMax: 16 * 1024 * 1024 }
  await withCluster({ nodes: 1, seed: 1, node }, async (cluster) => {
    const clients: RespClient[] = []
    for (let i = 0; i < 8; i += 1) clients.push(await RespClient.dial(cluster))
    const value = 'v'.repeat(50_000)
    const asked = clients.flatMap((client, i) =>
      Array.from({ length: 20 }, (_, k) => client.ask('SET', `${i}/${k}`, value)),
    )
    const answers = await cluster.run(Promise.all(asked))
    expect(answers.find((answer) => answer !== 'OK')).toBeUndefined()
  })
})

test('key requests: pipelines keep a small store busy: a large SET passes them', async () => {
  const node = { memoryBytesMax: 16 * 1024 * 1024 }
  await withCluster({ nodes: 1, seed: 1, node }, async (cluster) => {
    const clients: RespClient[] = []
    for (let i = 0; i < 5; i += 1) clients.push(await RespClient.dial(cluster))
    const value = 'v'.repeat(10_000)
    let answered = 0
    const asked = clients.slice(1).flatMap((client, i) =>
      Array.from({ length: 400 }, async (_, k) => {
        expect(await client.ask('SET', `${i}/${k}`, value)).toBe('OK')
        answered += 1
      }),
    )
    await cluster.run(asked[0]!)
    expect(await cluster.run(clients[0]!.ask('SET', 'large', 'v'.repeat(400_000)))).toBe('OK')
    const before = answered
    await cluster.run(Promise.all(asked))
    expect(before).toBeLessThan(asked.length / 2)
  })
})
