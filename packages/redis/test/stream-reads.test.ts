import { KeyService } from '../../kv/src/services/keys/key-service'
import { withCluster } from '../../kv/test/node/support'
import { PARALLEL_KEYS_MAX } from '../src/resp-gateway'
import { RespClient } from './resp-client'

afterEach(() => jest.restoreAllMocks())

test('resp: XREAD with $ while entries arrive between its reads: no answer skips one', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const [reader, writer] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const keys = Array.from({ length: PARALLEL_KEYS_MAX + 1 }, (_, i) => `s${i}`)
    const [first, last] = [keys[0]!, keys.at(-1)!]
    const add = (key: string, id: string) => writer.ask('XADD', key, id, 'f', 'v')
    const { readInPlace } = KeyService.prototype
    const steps = [() => add(first, '1-0').then(() => add(last, '2-0')), () => add(last, '3-0')]
    jest.spyOn(KeyService.prototype, 'readInPlace').mockImplementation(async function (
      this: KeyService,
      ...args
    ) {
      // The last stream's id is read after two entries, and the first stream again after a third.
      if (steps.length === 2 && `${args[0]}` === last) await steps.shift()!()
      else if (steps.length === 1 && `${args[0]}` === first) await steps.shift()!()
      return readInPlace.apply(this, args)
    })
    const read = () => reader.ask('XREAD', 'BLOCK', 0, 'STREAMS', ...keys, ...keys.map(() => '$'))
    // An answer with 1-0 and 3-0 would need 2-0 too.
    expect(await cluster.run(read())).toEqual([[first, [['1-0', ['f', 'v']]]]])
    expect(steps).toEqual([])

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
