import { CollectionDigest } from '@cassiopeia/backup'
import { StoredValue } from '@cassiopeia/client'
import { storedHash, storedList, storedSet } from '@cassiopeia/collections'
import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { formatEntry, readEntryLine } from '../../src/formats/lines'

const SEED = chooseSeed()
const TYPES = { list: storedList, set: storedSet, hash: storedHash }

describe(`collections in pages (seed ${SEED})`, () => {
  const random = new KeyedRandom(String(SEED), 'pages')

  /** Cuts the items into pages at random, and passes each through a line of an export. */
  function digestOf(type: keyof typeof TYPES, items: readonly string[][]): CollectionDigest {
    const digest = new CollectionDigest()
    for (let [from, page] = [0, 0]; from < items.length; page += 1) {
      const to = from + 1 + random.below(10)
      const parts = items.slice(from, to).flatMap((item) => item.slice(0, type === 'hash' ? 2 : 1))
      const value = new StoredValue('dataType', TYPES[type](parts.map((part) => Buffer.from(part))))
      const entry = { value, page, last: to >= items.length }
      const line = formatEntry({ key: Buffer.from('k'), ...entry }, false)
      expect(readEntryLine(JSON.parse(line))).toMatchObject(entry)
      digest.add(value.bytes)
      from = to
    }
    return digest
  }

  test.each(['list', 'set', 'hash'] as const)('a %s: its items decide, not its pages', (type) => {
    for (let round = 0; round < 10; round += 1) {
      const items = Array.from({ length: 2 + random.below(30) }, (_, i) => [`${i}ab`, `c${round}`])
      const digest = digestOf(type, items)
      const at = random.below(items.length)
      expect(digest.equals(digestOf(type, items))).toBe(true)
      expect(digest.equals(digestOf(type, items.toReversed()))).toBe(type !== 'list')
      expect(digest.equals(digestOf(type, items.toSpliced(at, 1)))).toBe(false)
      expect(digest.equals(digestOf(type, items.with(at, [`${at}a`, `bc${round}`])))).toBe(false)
    }
  })

  test.each([
    [{ version: 3 }, /version 3, which needs a newer cassio/],
    [{ version: undefined }, /unknown field "page"/],
    [{ page: -1 }, /page must be a whole number/],
    [{ last: 'yes' }, /must be true or false/],
    [{ value: 'text' }, /must be a collection/],
  ])('a line with %j: refused', (fields, message) => {
    const value = { $raw: ['dataType', storedList([Buffer.from('a')]).toString('base64')] }
    const line = JSON.stringify({ version: 2, key: 'k', page: 0, value, ...fields })
    expect(() => readEntryLine(JSON.parse(line))).toThrow(message)
  })
})
