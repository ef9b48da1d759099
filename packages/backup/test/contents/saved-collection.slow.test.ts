import type { StoredValue } from '@cassiopeia/client'
import { collect, connectClient, withCluster } from '../../../kv/test/node/support'
import { RespClient } from '../../../redis/test/resp-client'
import { CollectionDigest, readContents, readKeys, Scratch, takeCut } from '../../src'

const ITEMS = 2_500
const named = (count: number, from = 0) => Array.from({ length: count }, (_, i) => `m${from + i}`)

function digestOf(pages: readonly (StoredValue | undefined)[]): CollectionDigest {
  return pages.reduce((sum, page) => (page ? sum.add(page.bytes) : sum), new CollectionDigest())
}

describe('saved collections', () => {
  test('saved collections: all types, changed before and after the cut: as nodes read them', () =>
    withCluster({ nodes: 3, seed: 'saved collections' }, async (cluster) => {
      const client = await connectClient(cluster)
      const redis = await RespClient.dial(cluster)
      const ports = cluster.clientPorts('reader')
      const keys = ['hash', 'list', 'renamed', 'sorted', 'stream']
      await cluster.run(async () => {
        const ask = async (...words: string[]) =>
          expect(await redis.ask(words[0]!, ...words.slice(1))).not.toBeInstanceOf(Error)
        await ask('HSET', 'hash', ...named(ITEMS).flatMap((each) => [each, each]))
        await ask('RPUSH', 'list', ...named(ITEMS))
        for (const key of ['set', 'deleted']) await ask('SADD', key, ...named(ITEMS))
        await ask('ZADD', 'sorted', ...named(ITEMS).flatMap((each, i) => [`${i % 97}`, each]))
        for (const each of named(30)) await ask('XADD', 'stream', '*', each, 'x'.repeat(500))
        await ask('XGROUP', 'CREATE', 'stream', 'workers', '0')
        await ask('XREADGROUP', 'GROUP', 'workers', 'w', 'COUNT', '20', 'STREAMS', 'stream', '>')
        await ask('XTRIM', 'stream', 'MAXLEN', '25')
        await ask('HDEL', 'hash', ...named(100))
        await ask('LINSERT', 'list', 'BEFORE', 'm900', 'inserted')
        await ask('LTRIM', 'list', '300', '-20')
        await ask('ZREMRANGEBYSCORE', 'sorted', '10', '25')
        await ask('RENAME', 'set', 'renamed')
        await ask('DEL', 'deleted')
        await ask('SREM', 'renamed', 'm7')
        const expected = new Map<string, StoredValue>()
        for (const key of keys) {
          expected.set(key, (await client.get(key, { valueEncoding: 'stored' })) as StoredValue)
        }
        const cut = await takeCut(client, ports)
        await ask('LPOP', 'list', '500')
        await ask('DEL', 'hash', 'sorted')
        const scratch = new Scratch(ports, '/')
        for (const read of [readContents, readKeys]) {
          const found: string[] = []
          for await (const part of read(cut, scratch, { nowMs: cut.takenAtMs })) {
            if (part.type !== 'collection') continue
            const value = expected.get(String(part.key))!
            expect((await part.whole())!.bytes.equals(value.bytes)).toBe(true)
            expect(digestOf(await collect(part.pages())).equals(digestOf([value]))).toBe(true)
            found.push(String(part.key))
          }
          expect(found.sort()).toEqual(keys)
        }
        await cut.close()
      })
    }))
})
