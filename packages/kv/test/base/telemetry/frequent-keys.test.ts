import { keyHash } from '@cassiopeia/protocol'
import { FrequentKeys } from '../../../src/base/telemetry/frequent-keys'

function add(keys: FrequentKeys, name: string, isWrite = false): void {
  const source = Buffer.from(`..${name}.`)
  keys.add(keyHash(Buffer.from(name), 0, name.length), source, 2, source.length - 1, isWrite)
}

describe('frequent keys', () => {
  test('frequent keys: a few among a flood of others: found, and not overestimated', () => {
    const keys = new FrequentKeys(32)
    for (let i = 0; i < 30_000; i += 1) {
      if (i % 10 === 0) add(keys, 'tenth')
      else if (i % 15 === 1) add(keys, 'fifteenth', true)
      else add(keys, `other ${i}`)
    }
    expect(keys.all).toBe(30_000)
    const found = keys.list()
    expect(found).toHaveLength(32)
    const byName = new Map(found.map((each) => [each.key.toString(), each]))
    const tenth = byName.get('tenth')!
    expect([tenth.reads > 2_900, tenth.reads <= 3_000, tenth.writes]).toEqual([true, true, 0])
    const fifteenth = byName.get('fifteenth')!
    expect([fifteenth.writes > 1_900, fifteenth.writes <= 2_000]).toEqual([true, true])
    for (const { key, reads } of found) {
      if (key.toString().startsWith('other')) expect(reads).toBe(1)
    }
  })

  test('frequent keys: a long key: reports its prefix and its length', () => {
    const keys = new FrequentKeys(2)
    add(keys, 'x'.repeat(60_000))
    const [found] = keys.list()
    expect([found!.key.length, found!.keyBytes]).toEqual([256, 60_000])
  })
})
