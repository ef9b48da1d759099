import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  COLOCATED_KEY_PREFIX,
  HIDDEN_KEYS,
  inKeyspace,
  isWithin,
  KEY_KINDS,
  KEYSPACE_KEY_PREFIX,
  type KeyKind,
  keyspaceId,
  kindOfKey,
  RESERVED_PREFIX,
} from '../../src'
import { sampleKey } from './sample-key'

const SHOP = keyspaceId({ count: 1, number: 1 })
const PACKAGES = join(__dirname, '../../..')

const CHOICES: Record<Exclude<keyof KeyKind, 'prefix' | 'tables' | 'consoleLabel'>, unknown[]> = {
  scans: ['all', 'prefix', 'none'],
  isWatched: [true, false],
  isExported: [true, false],
  backups: ['cells', 'records', 'none'],
  restores: ['keys', 'files', 'parts', 'rows', 'none'],
  quotas: ['limit', 'count', 'none'],
  grants: ['prefix', 'files', 'read-files', 'backup', 'consul', 'root'],
}

describe.each(Object.entries(KEY_KINDS))('kinds of keys: %s', (_, kind) => {
  test('has a decision for each feature', () => {
    for (const [feature, choices] of Object.entries(CHOICES)) {
      expect([feature, choices.includes(kind[feature as keyof KeyKind])]).toEqual([feature, true])
    }
  })

  test.each([0, SHOP])('its keys find its decisions in the keyspace %d', (id) => {
    const key = sampleKey(kind, id)
    // The key lies between other bytes, as in a request.
    const found = kindOfKey(Buffer.concat([Buffer.of(0xff), key, key]), 1, 1 + key.length)
    if (kind.prefix.startsWith(RESERVED_PREFIX)) expect(found).toBe(kind)
    else expect({ ...found, prefix: kind.prefix, consoleLabel: kind.consoleLabel }).toEqual(kind)
  })

  test('its decisions fit each other and the layout of keys', () => {
    const isSkipped = isWithin(sampleKey(kind), HIDDEN_KEYS)
    expect(isSkipped && (kind.scans === 'all' || kind.isExported)).toBe(false)
    expect(kind.backups !== 'cells' && kind.restores !== 'none').toBe(false)
    const beginsWith = (prefix: Buffer) => kind.prefix.startsWith(prefix.toString('latin1'))
    expect(beginsWith(KEYSPACE_KEY_PREFIX)).toBe(false)
    expect(beginsWith(COLOCATED_KEY_PREFIX)).toBe(kind.tables !== undefined)
  })
})

test('kinds of keys: a reserved key that no row names is unknown, and no other key is', () => {
  const kindOf = (text: string) => kindOfKey(Buffer.from(text, 'latin1'))
  for (const rest of ['', 'a', 'files', 'games/of/an/earlier/release', 'keys', 'zebra']) {
    expect(kindOf(RESERVED_PREFIX + rest)).toBe(KEY_KINDS.unknown)
  }
  for (const text of ['', '\xff', RESERVED_PREFIX.slice(0, -1), '\xff\x01cassiopeia-files\0']) {
    expect(kindOf(text)).toBe(KEY_KINDS.user)
  }
  // A key is colocated only if its first bytes say so.
  expect(kindOfKey(inKeyspace(SHOP, sampleKey(KEY_KINDS.element)))).toBe(KEY_KINDS.unknown)
})

test('kinds of keys: no source builds a reserved prefix that the table does not name', () => {
  const reserved = /\\(0|x00|u0000)cassiopeia|RESERVED_PREFIX|OWN_KEY_PREFIX|KEY_KINDS\.unknown/
  const files = readdirSync(PACKAGES).flatMap((name) =>
    readdirSync(join(PACKAGES, name, 'src'), { recursive: true, encoding: 'utf8' })
      .filter((path) => /\.tsx?$/.test(path))
      .map((path) => `${name}/src/${path.replaceAll('\\', '/')}`),
  )
  const found = files.filter((file) => reserved.test(readFileSync(join(PACKAGES, file), 'utf8')))
  expect(found.sort()).toEqual([
    'protocol/src/access/permissions.ts',
    'protocol/src/cells/key-kinds.ts',
    'protocol/src/cells/keyspace-keys.ts',
    'protocol/src/cells/kind-of-key.ts',
  ])
})
