import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { SHORTCUTS } from '../../packages/kv/src/base/common/shortcuts'
import { deepTest } from '../tiers'

const ROOT = resolve(__dirname, '../..')
const TIMEOUT_MS = 300_000

interface Result {
  readonly shortcut: string
  readonly rateGain: { readonly median: number }
  readonly cpuGain: { readonly median: number }
  readonly bytesGain?: { readonly median: number }
}

const { verdictOf } = require('../../bench/requests/shortcuts/verdict') as {
  verdictOf(result: Pick<Result, 'cpuGain' | 'bytesGain'>): string
}
const { markdownOf } = require('../../bench/requests/shortcuts/report') as {
  markdownOf(results: readonly Result[]): string
}

const read = (path: string) => readFileSync(resolve(ROOT, path), 'utf8')

function node(...args: string[]): unknown {
  // It blocks this process: jest could not end the test.
  const options = { cwd: ROOT, encoding: 'utf8', timeout: TIMEOUT_MS } as const
  return JSON.parse(execFileSync(process.execPath, args, options))
}

test('benchmarks: shortcuts: each has a workload, a row in the manual, and a saved figure that meets the rule', () => {
  const names =
    "JSON.stringify(Object.keys(require('./bench/requests/shortcuts/workloads').WORKLOADS))"
  const measured = node('--print', names) as string[]
  const ofNodes = measured.filter((name) => !name.startsWith('client.'))
  expect(ofNodes.toSorted()).toEqual(SHORTCUTS.toSorted())
  const page = read('docs/internals/architecture.md')
  const rows = [...page.matchAll(/^\| `([a-z]+\.[a-z-]+)` \|/gm)].map((match) => match[1])
  expect(rows.toSorted()).toEqual(measured.toSorted())
  const { results } = JSON.parse(read('bench/results/shortcuts.json')) as { results: Result[] }
  const kept = results.filter((result) => verdictOf(result) !== 'remove')
  expect(kept.map(({ shortcut }) => shortcut).toSorted()).toEqual(measured.toSorted())
  expect(read('bench/results/shortcuts.md')).toBe(markdownOf(results))
})

test.each([
  [1.25, 'keep'],
  [1.24, 'remove'],
])('benchmarks: shortcuts: a saving of %d in processor time: %s', (median, verdict) => {
  expect(verdictOf({ cpuGain: { median } })).toBe(verdict)
})

test.each([
  [1.25, 'keep for bytes'],
  [1.24, 'remove'],
])('benchmarks: shortcuts: a saving of %d in bytes alone: %s', (median, verdict) => {
  const gains = { cpuGain: { median: 1 }, bytesGain: { median } }
  expect(verdictOf(gains)).toBe(verdict)
})

deepTest(
  'benchmarks: shortcuts, small: work is done with a shortcut and without it',
  () => {
    const only = ['coordinator.read-at-hand', 'transactions.sole-commit']
    const args = ['bench/requests/shortcuts/main.js', '--small', '--json', '--only', only.join()]
    const { results } = node(...args) as { results: Result[] }
    expect(results.map(({ shortcut }) => shortcut)).toEqual(only)
    for (const { rateGain } of results) expect(rateGain.median).toBeGreaterThan(0)
  },
  TIMEOUT_MS,
)
