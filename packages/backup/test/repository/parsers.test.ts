import { KeyedRandom } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { decodeManifest, encodeManifest, type Manifest } from '../../src/repository/manifest'
import {
  byAge,
  lineName,
  newChainName,
  newMarkName,
  newPointName,
  parseLineName,
  parseMarkName,
  parsePointName,
} from '../../src/repository/names'
import { decodeIndex } from '../../src/repository/packs'
import { decodeSavedFiles, encodeSavedFiles } from '../../src/repository/saved-files'
import { expand, openObject, Seal, sealObject } from '../../src/repository/seal'

function mutated(bytes: Buffer, random: KeyedRandom): Buffer {
  const copy = Buffer.from(bytes)
  copy[random.below(copy.length)]! ^= 1 + random.below(255)
  return random.chance(0.3) ? copy.subarray(0, random.below(copy.length)) : copy
}

/** A parser gets damaged input, and returns something or reports damage. */
function expectNoCrash(bytes: Buffer, random: KeyedRandom, parse: (bytes: Buffer) => unknown) {
  for (let i = 0; i < 50; i++) {
    try {
      parse(mutated(bytes, random))
    } catch (error) {
      if (!(error instanceof CassioError) || error.code !== 'CASSIO_CORRUPT') throw error
    }
  }
}

testSeeds('repository: manifests, lists and indexes: round trips, and damage', 10, async (seed) => {
  const random = new KeyedRandom(seed, 'parsers')
  const count = () => Math.floor(2 ** (random.unit() * 45))
  const some = <Item>(make: () => Item) => Array.from({ length: random.below(4) }, make)
  const packs = () =>
    some(() => ({ salt: random.bytes(16), bytes: 99, indexAt: random.below(99), lastPartition: 7 }))
  const manifest: Manifest = {
    ...{ clusterId: 'id', takenAtMs: count(), featureLevel: 4, partitionBits: 12 },
    ...(random.chance(0.5) && { access: random.bytes(9), parent: 'parent' }),
    ...(random.chance(0.5) && {
      lineage: { nodes: some(() => ['id', 'a:1'] as const), members: some(() => 'id') },
      lacking: [{ name: 'cache', id: 257, replicationFactor: 1 }],
      ...{ damagedFileCount: count(), clockAheadMs: -count(), lastNoted: 'point' },
    }),
    ...{ next: random.bytes(random.below(30)), cellCount: count(), cellBytes: count() },
    ...{ valueBytesMax: count(), fileCount: count(), fileBytes: count(), inPlaceCount: count() },
    packs: { records: packs(), cells: packs(), uploads: packs() },
  }
  expect(decodeManifest(encodeManifest(manifest), 'name')).toEqual(manifest)
  expectNoCrash(encodeManifest(manifest), random, (bytes) => decodeManifest(bytes, 'name'))

  const hex = (bytes: number) => random.bytes(bytes).toString('hex')
  const files = some(() => ({
    ...{ upload: hex(16), sha256: hex(32), size: count(), chunkBytes: count() },
    ...{ segments: some(() => [hex(4), count()] as const), isInPlace: random.chance(0.5) },
  }))
  expect(decodeSavedFiles(encodeSavedFiles(files), 'name')).toEqual(files)
  expectNoCrash(encodeSavedFiles(files), random, (bytes) => decodeSavedFiles(bytes, 'name'))

  const index = Buffer.from(Uint32Array.of(30, 50, 0, 3, 40, 60, 3, 9).buffer).swap32()
  expect(decodeIndex(index, 70, 'name')[1]).toMatchObject({ offset: 30, lastPartition: 9 })
  expect(() => decodeIndex(index, 71, 'name')).toThrow(/does not fit/)
  expectNoCrash(index, random, (bytes) => decodeIndex(bytes, 70, 'name'))
})

testSeeds('repository: sealed objects: open only unchanged, where they were', 10, async (seed) => {
  const random = new KeyedRandom(seed, 'seal')
  const key = seed % 2 === 0 ? random.bytes(32) : undefined
  const salt = random.bytes(16)
  const bytes = Buffer.alloc(random.below(3_000), random.bytes(1 + random.below(3_000)))
  const sealed = sealObject(key, salt, { name: 'a' }, bytes)
  expect(openObject(key, { name: 'a' }, sealed).equals(bytes)).toBe(true)
  expect(() => openObject(key, { name: 'b' }, sealed)).toThrow(/swapped/)
  for (let i = 0; i < 20; i++) {
    expect(() => openObject(key, { name: 'a' }, mutated(sealed, random))).toThrow(/is damaged/)
  }
  const seal = new Seal(key, salt, 'a')
  const block = seal.close(bytes, 100)
  expect(seal.open(block, 101)).toBeUndefined()
  const opened = seal.open(block, 100)!
  expectNoCrash(opened, random, (damaged) => damaged.length >= 5 && expand(damaged, 'a'))
})

testSeeds('repository: names: round trips, order, and other text', 10, async (seed) => {
  const random = new KeyedRandom(seed, 'names')
  const time = () => Math.floor(random.unit() * 4e12)
  const chain = newChainName('id', random.below(1e6), time(), random)
  const [number, takenAtMs] = [random.below(2_000), time()]
  const point = newPointName(chain.name, number, takenAtMs, random)
  expect(point).toMatchObject({ line: 'id', chain: chain.name, number, takenAtMs })
  const line = { clusterId: random.bytes(16).toString('hex'), number: 1 + random.below(3) }
  expect(parseLineName(lineName(line.clusterId, line.number))).toEqual(line)
  const mark = newMarkName(chain.name, takenAtMs, random)
  expect([parseMarkName(mark)?.writtenAtMs, parsePointName(mark)]).toEqual([takenAtMs, undefined])
  expect(parseMarkName(`${point.name}/manifest`)).toBeUndefined()
  expect(byAge(point, newPointName(chain.name, number + 1, time(), random))).toBeLessThan(0)
  for (let i = 0; i < 50; i++) {
    const name = mutated(Buffer.from(point.name), random).toString('latin1')
    const parsed = parsePointName(name)
    if (parsed !== undefined) expect([parsed.name, parsed.takenAtMs >= -7e13]).toEqual([name, true])
  }
})
