import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { cellKey, cellValue, isTombstone, unpackCells } from '@cassiopeia/protocol'
import { choosePoint } from '../../packages/backup/src'
import { decodeManifest } from '../../packages/backup/src/repository/manifest'
import { parsePointName } from '../../packages/backup/src/repository/names'
import { hasNoted } from '../../packages/backup/src/runner/history'
import { all, joined, KEY, World } from '../../packages/backup/test/runner/world'

/** The objects of two repositories in Base64: a full backup with a file, and an increment. */
const FIXTURE = JSON.parse(readFileSync(join(__dirname, 'backup-1.json'), 'utf8')) as Record<
  string,
  Record<string, string>
>

test.each([
  ['encrypted', KEY],
  ['unencrypted', null],
])(
  'formats: backup, version 1, %s: verifies, and has its cells and its file',
  async (kind, key) => {
    const world = new World(1, key)
    for (const [name, bytes] of Object.entries(FIXTURE[kind]!)) {
      world.s3.objects.set(name, Buffer.from(bytes, 'base64'))
    }
    expect((await world.verify()).map(({ problem }) => problem)).toEqual([undefined, undefined])
    const saved = await world.open(await choosePoint(world.repository))
    expect(saved).toMatchObject({
      featureLevel: 4,
      partitionBits: 10,
      access: Buffer.from('users'),
    })
    const values = unpackCells(await joined(saved.cells()))
      .filter((cell) => cellKey(cell, 0)[0] !== 0xff)
      .map((cell) => [`${cellKey(cell, 0)}`, isTombstone(cell, 0) ? null : `${cellValue(cell, 0)}`])
    expect(Object.fromEntries(values)).toEqual({
      kept: 'long '.repeat(99),
      changed: '2',
      gone: null,
    })
    expect(await all(saved.chunksOf(Buffer.alloc(16, 7)))).toEqual([Buffer.alloc(5_000, 'file')])
  },
)

test('formats: backup, version 1: a manifest with keyspaces has their settings', () => {
  const bytes = readFileSync(join(__dirname, 'backup-1-keyspaces.bin'))
  const scheme = [{ datacenter: 'east', factor: 3, isHome: true }]
  expect(decodeManifest(bytes, 'manifest').keyspaces).toEqual([
    { name: 'shop', id: 321, replicationFactor: 3, scheme, ttlMs: 60_000, isWhole: false },
  ])
})

test('formats: backup, version 1: a manifest of one keyspace names it', () => {
  const bytes = readFileSync(join(__dirname, 'backup-1-only.bin'))
  expect(decodeManifest(bytes, 'manifest').only).toBe('shop')
})

test('formats: backup, version 1: a manifest of level 6 has its lineage, and what it lacks', () => {
  const bytes = readFileSync(join(__dirname, 'backup-1-lineage.bin'))
  expect(decodeManifest(bytes, 'manifest')).toMatchObject({
    lineage: { nodes: [['a', '10.0.0.1:9000']], members: ['a', 'b'] },
    lacking: [{ name: 'cache', id: 257, replicationFactor: 1 }],
    ...{ damagedFileCount: 2, clockAheadMs: -3_600_000 },
  })
})

test("formats: the cluster's history of a chain: is read", async () => {
  const point = parsePointName(
    'id.2/000001-20261218T163000.250Z-5f3a9c01/000001-20261218T163500.000Z-0badcafe',
  )!
  const key = Buffer.from(
    '\xff\0cassiopeia-history\x00000001-20261218T163000.250Z-5f3a9c01',
    'latin1',
  )
  const get = async (given: Buffer) => (given.equals(key) ? '11223344 0badcafe' : undefined)
  expect(await hasNoted({ get } as never, point)).toBe(true)
})
