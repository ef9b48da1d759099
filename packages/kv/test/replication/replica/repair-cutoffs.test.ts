import {
  compareStamps,
  STAMP_BYTES,
  STAMP_TAG_BYTES,
  WriteMode,
  writeStamp,
} from '@cassiopeia/protocol'
import { CutoffVerdict, RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'

const TAG = Buffer.alloc(STAMP_TAG_BYTES, 0xff)
const { write, repair, hint } = WriteMode
const { free, refused, proven } = CutoffVerdict

function stamp(ms: number, counter = 0xffff): Buffer {
  const bytes = Buffer.alloc(STAMP_BYTES)
  writeStamp(bytes, 0, ms, counter, TAG)
  return bytes
}

function verdict(cutoffs: RepairCutoffs, mode: WriteMode, ms: number): CutoffVerdict {
  return cutoffs.verdictOn(2, mode, stamp(ms), 0)
}

test('without a repair cutoff everything passes', () => {
  const cutoffs = new RepairCutoffs(4)
  for (const mode of [write, repair, hint]) {
    expect(verdict(cutoffs, mode, 1)).toBe(free)
    expect(verdict(cutoffs, mode, 0)).toBe(free)
  }
})

test('a repair cutoff keeps out writes and hints as old, and lets copies pass', () => {
  const cutoffs = new RepairCutoffs(4)
  cutoffs.raise(2, 1_000)
  expect([write, repair, hint].map((mode) => verdict(cutoffs, mode, 1_000))).toEqual([
    refused,
    free,
    refused,
  ])
  for (const mode of [write, repair, hint]) expect(verdict(cutoffs, mode, 1_001)).toBe(free)
  expect(cutoffs.verdictOn(1, write, stamp(5), 0)).toBe(free)
})

test('below the proven stamp: copies are rejected, too', () => {
  const cutoffs = new RepairCutoffs(4)
  expect(cutoffs.prove(2, 1_000)).toBe(true)
  cutoffs.raise(2, 2_000)
  expect([write, repair, hint].map((mode) => verdict(cutoffs, mode, 1_000))).toEqual([
    refused,
    proven,
    refused,
  ])
  expect(verdict(cutoffs, repair, 1_001)).toBe(free)
})

test('limits only rise', () => {
  const cutoffs = new RepairCutoffs(4)
  cutoffs.prove(2, 1_000)
  cutoffs.raise(2, 900)
  expect(cutoffs.prove(2, 1_000)).toBe(false)
  expect(cutoffs.prove(2, 999)).toBe(false)
  expect([cutoffs.cutoffOf(2), cutoffs.provenOf(2)]).toEqual([1_000, 1_000])
})

test('an unknown mode: is treated like a write', () => {
  const cutoffs = new RepairCutoffs(4)
  cutoffs.prove(2, 1_000)
  expect(verdict(cutoffs, 77 as WriteMode, 1_000)).toBe(refused)
})

test('the stamp of a repair cutoff is above all that it keeps out, and below the next millisecond', () => {
  const cutoffs = new RepairCutoffs(4)
  cutoffs.raise(2, 1_000)
  const target = Buffer.alloc(STAMP_BYTES + 3)
  cutoffs.writeCutoff(2, target, 3)
  expect(compareStamps(target, 3, stamp(1_000), 0)).toBeGreaterThanOrEqual(0)
  expect(compareStamps(target, 3, stamp(1_001, 0), 0)).toBeLessThan(0)
})

test('proofs name a stamp for each partition, zero where nothing is proven', () => {
  const cutoffs = new RepairCutoffs(4)
  cutoffs.raise(1, 7)
  cutoffs.prove(2, 1_000)
  const proofs = Buffer.from(cutoffs.proofs())
  expect(proofs.length).toBe(4 * STAMP_BYTES)
  expect(compareStamps(proofs, 2 * STAMP_BYTES, stamp(1_000), 0)).toBe(0)
  for (const partition of [0, 1, 3]) {
    const at = partition * STAMP_BYTES
    expect(proofs.subarray(at, at + STAMP_BYTES)).toEqual(Buffer.alloc(STAMP_BYTES))
  }
})
