import { entryOf } from '@cassiopeia/storage'
import { ClockSetBack, isFullTurn } from '../../../src/replication/repair/full-comparisons'
import { judgeKey } from '../../../src/replication/repair/proof-rule'
import { makeCell, type Version } from './cells'

const PROVEN_MS = 10
const CUTOFF_MS = 20
const given = (value: string): Version => ({ ms: 15, clients: true, value })

test.each<[string, (Version | number | undefined)[], string]>([
  ['the same cell', [15, 15, 15], 'nothing'],
  ['all are above the cutoff', [21, 22, 23], 'nothing'],
  ['one is above the cutoff', [undefined, 21, 15], 'overtaken 1>0,2'],
  ['two are above the cutoff', [21, 15, 22], 'overtaken 2>1'],
  ['one is at the cutoff', [20, undefined, 20], 'differs 0>1'],
  ['one has only a proven cell', [5, 15, 15], 'differs 1>0'],
  ['one has seen it expire', [15, { ms: 15, dead: true }, 15], 'overtaken 1>0,2'],
  ['one stamp for two values', [given('a'), given('b'), undefined], 'differs 0>1,2 1>0,2'],
  ['one of these values expires', [{ ...given('a'), expiryMs: 30 }, given('b')], 'differs 0>1 1>0'],
  ['a proven cell is missing', [10, undefined, 10], 'lost'],
])('proof rule: %s', (_, versions, expected) => {
  const entries = versions.map((each) => {
    const version = typeof each === 'number' ? { ms: each } : each
    return version && entryOf(makeCell('key', version), 0, CUTOFF_MS)
  })
  const { kind = 'nothing', copies = [] } = judgeKey(entries, PROVEN_MS, CUTOFF_MS) ?? {}
  expect([kind, ...copies.map(({ from, to }) => `${from}>${to}`)].join(' ')).toBe(expected)
})

test('full comparisons: each partition has one turn in an interval, and all are spread evenly', () => {
  const partitions = Array.from({ length: 64 }, (_, partition) => partition)
  const rounds = Array.from({ length: 16 }, (_, round) => {
    const provenMs = 1_700_000_000_123 + round * 1_000
    return partitions.filter((each) => isFullTurn(each / 64, provenMs, provenMs + 1_000, 16_000))
  })
  expect(rounds.map(({ length }) => length)).toEqual(Array(16).fill(4))
  expect(rounds.flat().sort((a, b) => a - b)).toEqual(partitions)
})

test('full comparisons: small steps back add up, and are reported once', () => {
  const setBack = new ClockSetBack(500_000)
  const readings = [490_000, 450_000, 430_000, 431_000, 900_000]
  expect(readings.map((ms) => setBack.observe(ms))).toEqual([0, 0, 70_000, 0, 0])
})
