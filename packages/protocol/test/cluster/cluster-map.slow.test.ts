import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { byTier } from '../../../../test/tiers'
import {
  type ClusterMap,
  decodeClusterMap,
  decodeMapChange,
  encodeClusterMap,
  encodeMapChange,
  encodeMapForClients,
  type MapChange,
  NO_USERS,
  pack,
  unchangedMap,
  unpack,
} from '../../src'
import { SeededRandom } from '../support'
import { drawChange, drawMap } from './cluster-map-draw'

const SEED = 17

/** What a refusal says, whatever is wrong. */
const REFUSAL =
  /^(the cluster map cannot be read: .+ (is wrong|belongs to a later version)$|not a valid MessagePack value|not an address: )/

/** @returns undefined when the bytes are refused as they must be. */
function decodedOrRefused<T>(decode: () => T): T | undefined {
  try {
    return decode()
  } catch (error) {
    if (error instanceof RangeError && REFUSAL.test(error.message)) return undefined
    throw error
  }
}

describe(`cluster map, encoded (seed ${SEED})`, () => {
  it('100 random maps: the same when they are read again', () => {
    const random = new SeededRandom(SEED)
    for (let round = 0; round < 100; round += 1) {
      const map = drawMap(random)
      expect(decodeClusterMap(encodeClusterMap(map))).toEqual(map)
    }
  })

  it('100 random changes: the same when they are read again', () => {
    const random = new SeededRandom(SEED)
    for (let round = 0; round < 100; round += 1) {
      const map = drawMap(random)
      const change = drawChange(random, map)
      expect(decodeMapChange(encodeMapChange(change), map)).toEqual(change)
    }
  })

  it('a founding map: uses format 1, and all other fields are derived', () => {
    const { clusterId, members, replicationFactor, partitionBits, placement } = drawMap(
      new SeededRandom(SEED),
    )
    const founding = { clusterId, epoch: 1, members, replicationFactor, partitionBits, placement }
    const map = unchangedMap(founding)
    expect(unpack(encodeClusterMap(map))).toEqual(founding)
    expect(decodeClusterMap(encodeClusterMap(map))).toEqual(map)
  })

  it.each([
    [1, { featureLevel: 1 }, 4],
    [2, {}, 2],
    [2, { access: NO_USERS }, 3],
    [2, { featureLevel: 1 }, 4],
    [2, { featureLevel: 9, access: NO_USERS }, 4],
  ])('epoch %d, with %j: format %d, and format 1 for clients', (epoch, more, format) => {
    const { featureLevel: _, ...drawn } = drawMap(new SeededRandom(SEED))
    const map: ClusterMap = { ...drawn, epoch, ...more }
    expect(unpack(encodeClusterMap(map))).toMatchObject({ format })
    expect(decodeClusterMap(encodeClusterMap(map))).toEqual(map)
    const forClients = encodeMapForClients(map)
    expect(unpack(forClients)).not.toHaveProperty('format')
    expect(decodeClusterMap(forClients).featureLevel).toBe(map.featureLevel)
  })

  it.each([undefined, 0, 1.5, '1'])('format 4 with the level %p: refused', (featureLevel) => {
    const fields = unpack(encodeClusterMap(drawMap(new SeededRandom(SEED)))) as object
    const bytes = pack({ ...fields, format: 4, featureLevel })
    expect(() => decodeClusterMap(bytes)).toThrow('featureLevel is wrong')
  })
})

describe('a change of the cluster map', () => {
  it('the example of docs/internals/formats/cluster-map.md', () => {
    const move = { stage: 'copying', joiner: 3, leaver: 0, factor: 3 } as const
    const change = { epoch: 41, rows: [[5, { holders: [0, 1, 2], factor: 3, move }]] } as const
    const page = readFileSync(
      join(__dirname, '../../../../docs/internals/formats/cluster-map.md'),
      'utf8',
    )
    const example = /`(82 a5 [0-9a-f ]+)`/.exec(page)![1]!.replaceAll(' ', '')
    expect(encodeMapChange(change).toString('hex')).toBe(example)
  })
})

const ROUNDS = byTier(400, 2_000)

describe(`cluster map, damaged (seed ${SEED})`, () => {
  const random = new SeededRandom(SEED)
  const maps = Array.from({ length: 8 }, () => drawMap(random))

  it('cut short anywhere: refused', () => {
    for (const map of maps) {
      const bytes = encodeClusterMap(map)
      const cuts = Array.from({ length: 400 }, () => random.below(bytes.length))
      for (const length of [0, 1, 2, bytes.length - 1, ...cuts]) {
        const decode = () => decodeClusterMap(bytes.subarray(0, length))
        expect(decodedOrRefused(decode)).toBeUndefined()
      }
      expect(() => decodeClusterMap(Buffer.concat([bytes, Buffer.of(0)]))).toThrow(RangeError)
    }
  })

  it('some bytes changed: refused, or another sound map', () => {
    let refused = 0
    for (let round = 0; round < ROUNDS; round += 1) {
      const bytes = Buffer.from(encodeClusterMap(random.pick(maps)))
      // Most of it is numbers of partitions and seats; what gives it its shape is in front and behind.
      const near = random.pick([64, 512, bytes.length])
      for (let changes = 1 + random.below(4); changes > 0; changes -= 1) {
        const at = random.below(near)
        bytes[random.chance(0.5) ? at : bytes.length - 1 - at] = random.below(256)
      }
      const map = decodedOrRefused(() => decodeClusterMap(bytes))
      if (map === undefined) refused += 1
      else expect(isSound(map)).toBe(true)
    }
    expect(refused).toBeGreaterThan(ROUNDS / 4)
    expect(refused).toBeLessThan(ROUNDS)
  })

  it('any part replaced by something else: refused, or another sound map', () => {
    let refused = 0
    for (let round = 0; round < ROUNDS; round += 1) {
      const fields = unpack(encodeClusterMap(random.pick(maps))) as { before?: unknown }
      replaceSomething(fields, random)
      const map = decodedOrRefused(() => decodeClusterMap(pack(fields)))
      if (map === undefined) refused += 1
      else expect(isSound(map)).toBe(true)
    }
    expect(refused).toBeGreaterThan(ROUNDS / 2)
  })

  it('changes of a map, any part replaced: refused, or another change', () => {
    let refused = 0
    for (let round = 0; round < ROUNDS; round += 1) {
      const map = random.pick(maps)
      const fields = unpack(encodeMapChange(drawChange(random, map)))
      replaceSomething(fields, random)
      const change = decodedOrRefused<MapChange>(() => decodeMapChange(pack(fields), map))
      if (change === undefined) refused += 1
      else expect(decodeMapChange(encodeMapChange(change), map)).toEqual(change)
    }
    expect(refused).toBeGreaterThan(ROUNDS / 4)
  })

  it('a later format: the error says so', () => {
    const fields = unpack(encodeClusterMap(maps[0]!)) as object
    expect(() => decodeClusterMap(pack({ ...fields, format: 5 }))).toThrow(
      'the cluster map cannot be read: its format 5 belongs to a later version',
    )
  })
})

/** Whether it is written and read as itself. */
function isSound(map: ClusterMap): boolean {
  const again = decodeClusterMap(encodeClusterMap(map))
  return encodeClusterMap(again).equals(encodeClusterMap(map))
}

/** Walks down to a random part of a value, and puts something strange there. */
function replaceSomething(value: unknown, random: SeededRandom): void {
  let holder = value as Record<string, unknown>
  for (;;) {
    const name = random.pick(Object.keys(holder))
    const part = holder[name]
    const isDeeper =
      typeof part === 'object' &&
      part !== null &&
      !(part instanceof Uint8Array) &&
      Object.keys(part).length > 0
    if (isDeeper && random.chance(0.7)) {
      holder = part as Record<string, unknown>
      continue
    }
    const strange = [null, -1, 1.5, 2 ** 40, '', 'x', [], {}, [null], true, Buffer.alloc(3)]
    holder[name] = random.pick<unknown>(strange)
    return
  }
}
