import { KeyedRandom } from '@cassiopeia/env'
import { partitionOf as placedIn } from '@cassiopeia/placement'
import { keyHash } from '@cassiopeia/protocol'
import { DIGEST_LEAVES, EXPIRY_MARGIN_MS } from '../../src'
import { DigestBuilder, digestLeafOf } from '../../src/digest/digest-builder'
import { type CellFields, makeCell } from '../support'
import { hashOf, leavesOver } from './digest-support'

const CUTOFF_MS = 1_000_000

function digestOf(cells: readonly Buffer[], provenMs = 0): Buffer {
  return leavesOver(cells, CUTOFF_MS, provenMs)
}

function hex(fields: CellFields, provenMs = 0): string {
  const leaves = digestOf([makeCell(fields)], provenMs)
  return leaves.some(Boolean) ? leaves.toString('hex') : 'none'
}

describe('digest builder', () => {
  for (const bits of [10, 12]) {
    test(`digest builder: keys of each partition: all leaves have their share (2^${bits})`, () => {
      const keys = 150_000
      const counts = new Uint32Array(2 ** bits * DIGEST_LEAVES)
      const totals = new Uint32Array(2 ** bits)
      const key = Buffer.alloc(20)
      for (let i = 0; i < keys; i += 1) {
        const hash = keyHash(key, 0, key.write(`user:${i}`))
        const partition = placedIn(hash, bits)
        counts[partition * DIGEST_LEAVES + digestLeafOf(hash)]! += 1
        totals[partition]! += 1
      }
      let chi = 0
      for (let i = 0; i < counts.length; i += 1) {
        const expected = totals[Math.floor(i / DIGEST_LEAVES)]! / DIGEST_LEAVES
        chi += (counts[i]! - expected) ** 2 / expected
      }
      const freedom = 2 ** bits * (DIGEST_LEAVES - 1)
      expect(Math.abs(chi - freedom)).toBeLessThan(6 * Math.sqrt(2 * freedom))
    })
  }

  test('digest builder: known cells: give the same golden digests in every version', () => {
    const live = digestOf([makeCell({ key: 'a', ms: 5, value: 'v' })])
    const dead = digestOf([makeCell({ key: 'b', ms: 5, counter: 3, tombstone: true })])
    const byClient = makeCell({ key: 'c', ms: 6, value: 'v', clientStamp: true, expiryMs: 9e12 })
    expect([live, dead, digestOf([byClient])].map(firstLeaf)).toEqual([
      '115 6707b1ed03b2e238',
      '147 c5350fd255f4411f',
      '162 a97a028890cb9e85',
    ])
  })

  test('digest builder: any order, one after the other: the same leaves', () => {
    const random = new KeyedRandom(1, 'order')
    const cells = Array.from({ length: 500 }, (_, i) => makeCell({ key: `k${i}`, ms: 1 + i }))
    const first = digestOf(cells)
    for (let i = cells.length - 1; i > 0; i -= 1) {
      const j = random.below(i + 1)
      ;[cells[i], cells[j]] = [cells[j]!, cells[i]!]
    }
    expect(digestOf(cells)).toEqual(first)
    const builder = new DigestBuilder(CUTOFF_MS)
    const [once, again] = [0, 1].map(() => {
      builder.begin(0)
      for (const cell of cells) builder.add(cell, 0, hashOf(cell))
      return builder.takeNonzero()
    })
    expect(again).toEqual(once)
  })

  test('digest builder: one cell differs: in exactly one leaf', () => {
    const cells = Array.from({ length: 40 }, (_, i) => makeCell({ key: `k${i}`, ms: 1 }))
    const first = digestOf(cells)
    for (let i = 0; i < cells.length; i += 1) {
      const others = cells.with(i, makeCell({ key: `k${i}`, ms: 1, counter: 1 }))
      const second = digestOf(others)
      const differing = new Set<number>()
      first.forEach((byte, at) => {
        if (byte !== second[at]) differing.add(at >> 3)
      })
      expect([...differing]).toEqual([digestLeafOf(hashOf(cells[i]!))])
    }
  })

  test('digest builder: the fields that distinguish two versions', () => {
    const cell: CellFields = { key: 'k', ms: 500, value: 'v' }
    const same = hex(cell)
    expect(hex({ ...cell, ms: 501 })).not.toBe(same)
    expect(hex({ ...cell, counter: 1 })).not.toBe(same)
    expect(hex({ ...cell, tombstone: true })).not.toBe(same)
    // A stamp made by a store identifies the value, so the value itself does not matter.
    expect(hex({ ...cell, value: 'w' })).toBe(same)
    const far = CUTOFF_MS + 2 * EXPIRY_MARGIN_MS
    expect(hex({ ...cell, expiryMs: far })).toBe(same)

    const given: CellFields = { ...cell, clientStamp: true }
    expect(hex({ ...given, value: 'w' })).not.toBe(hex(given))
    expect(hex({ ...given, expiryMs: far })).not.toBe(hex(given))
    expect(hex({ ...given, expiryMs: far })).not.toBe(hex({ ...given, expiryMs: far + 1 }))
    // All deleted cells are equal, whether they expired or were removed.
    const dead = hex({ ...cell, tombstone: true })
    expect(hex({ ...given, tombstone: true })).toBe(dead)
    expect(hex({ ...given, expiryMs: 700 })).toBe(dead)
    expect(hex({ ...cell, expiryMs: CUTOFF_MS + EXPIRY_MARGIN_MS })).toBe(dead)
    expect(hex({ ...cell, expiryMs: CUTOFF_MS + EXPIRY_MARGIN_MS + 1 })).toBe(same)
  })

  test('digest builder: counted cells: dead ones above the proven stamp, and none above the cutoff', () => {
    const dead: CellFields = { key: 'k', ms: 500, tombstone: true }
    expect(hex(dead, 500)).toBe('none')
    expect(hex(dead, 499)).not.toBe('none')
    expect(hex({ key: 'k', ms: 500, expiryMs: 1 }, 500)).toBe('none')
    expect(hex({ key: 'k', ms: 500 }, 500)).not.toBe('none')
    expect(hex({ key: 'k', ms: CUTOFF_MS })).not.toBe('none')
    expect(hex({ key: 'k', ms: CUTOFF_MS + 1 })).toBe('none')
  })
})

function firstLeaf(leaves: Uint8Array): string {
  const at = leaves.findIndex((byte) => byte !== 0) & ~7
  return `${at >> 3} ${Buffer.from(leaves.subarray(at, at + 8)).toString('hex')}`
}
