import { KeyService } from '../../kv/src/services/keys/key-service'
import { withCluster } from '../../kv/test/node/support'
import { PARALLEL_KEYS_MAX } from '../src/resp-gateway'
import { RespClient } from './resp-client'

afterEach(() => jest.restoreAllMocks())

test('resp: XREAD while entries arrive between its reads: no answer skips one', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const [reader, writer] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const keys = Array.from({ length: PARALLEL_KEYS_MAX + 1 }, (_, i) => `s${i}`)
    const [first, last] = [keys[0]!, keys.at(-1)!]
    const add = (key: string, id: string) => writer.ask('XADD', key, id, 'f', 'v')
    const { readVersioned } = KeyService.prototype
    const steps = [() => add(first, '1-0').then(() => add(last, '2-0'))]
    jest.spyOn(KeyService.prototype, 'readVersioned').mockImplementation(async function (
      this: KeyService,
      ...args
    ) {
      // The first stream is read before both entries, and the last stream after them.
      if (`${args[0]}` === last) await steps.shift()?.()
      return readVersioned.apply(this, args)
    })
    const streams = (id: string) => ['STREAMS', ...keys, ...keys.map(() => id)]
    expect(await cluster.run(reader.ask('XREAD', ...streams('0')))).toEqual([
      [first, [['1-0', ['f', 'v']]]],
      [last, [['2-0', ['f', 'v']]]],
    ])
    expect(steps).toEqual([])
    const read = () => reader.ask('XREAD', 'BLOCK', 0, ...streams('$'))

    const waiting = read()
    await cluster.advance(100)
    void writer.ask('MULTI')
    for (const key of [first, last]) void add(key, '4-0')
    void writer.ask('EXEC')
    expect(await cluster.run(waiting)).toEqual(
      [first, last].map((key) => [key, [['4-0', ['f', 'v']]]]),
    )
  })
})
