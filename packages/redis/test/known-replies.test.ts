import { ElementSession } from '../../kv/src/replication/large-collections/element-session'
import { withCluster } from '../../kv/test/node/support'
import { KnownReplies } from '../src/known-replies'
import { expectAnswers, RespClient } from './resp-client'

afterEach(() => jest.restoreAllMocks())

test('known replies: a repeated read: no element is read until any node changes the key', async () => {
  const node = { smallCollectionBytesMax: 0 }
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    const [reader, writer] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
    const read = (...items: string[]) => expectAnswers(cluster, reader, [['LRANGE l 0 -1', items]])
    const change = (line: string) => cluster.run(writer.ask(...line.split(' ')))
    for (const line of ['RPUSH l a b', 'RPUSH l c']) await change(line)
    await cluster.advance(1_000)
    const opened = jest.spyOn(ElementSession.prototype, 'open')
    await read('a', 'b', 'c')
    expect(opened).toHaveBeenCalled()
    opened.mockClear()
    await read('a', 'b', 'c')
    expect(opened).not.toHaveBeenCalled()
    await expectAnswers(cluster, reader, [['LRANGE l 1 -1', ['b', 'c']]])
    await change('LSET l 1 x')
    await read('a', 'x', 'c')
    for (const line of ['RPUSH other d e', 'RENAME other l']) await change(line)
    await read('d', 'e')
    await change('PEXPIRE l 500')
    await read('d', 'e')
    await cluster.advance(1_000)
    await read()
  })
})

test('known replies: requests that differ in their words or protocol have different names', () => {
  const known = new KnownReplies(1 << 20)
  const name = (version: 2 | 3, ...words: string[]) =>
    known.nameOf(
      'zrange',
      words.map((word) => Buffer.from(word)),
      version,
    )
  expect(new Set([name(2, 'a 1 b'), name(2, 'a', 'b'), name(3, 'a', 'b')]).size).toBe(3)
  expect(known.nameOf('srandmember', [], 2)).toBeUndefined()
})

test('known replies: more than fit: the oldest go, and a large one is not kept', () => {
  const known = new KnownReplies(1 << 20)
  const stamp = Buffer.alloc(16)
  for (let i = 0; i < 100; i += 1) known.keep(`${i}`, stamp, Buffer.alloc(50_000))
  known.keep('large', stamp, Buffer.alloc(100_000))
  const isKept = (name: string) => known.get(name, stamp) !== undefined
  expect(['0', '79', '99', 'large'].map(isKept)).toEqual([false, false, true, false])
})
