import { execFileSync } from 'node:child_process'
import { resolve } from 'node:path'
import { deepTest } from '../../../../../test/tiers'

interface Growth {
  readonly nodes: number
  readonly fullest: number
  readonly moved: number
  readonly least: number
  readonly changeBytes: readonly number[]
}

interface Report {
  readonly joins: readonly Growth[]
  readonly atOnce: readonly Growth[]
  readonly gossip: readonly { readonly nodes: number; readonly bytes: number }[]
}

/** It runs over the built packages, as users run it. */
deepTest('growth benchmark, small: balanced, and moves at most 1.03 times the minimum', () => {
  const output = execFileSync(
    process.execPath,
    ['bench/cluster/growth/main.js', '--small', '--json'],
    {
      cwd: resolve(__dirname, '../../../../..'),
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  )
  const { joins, atOnce, gossip } = JSON.parse(output) as Report
  expect(joins.map(({ nodes }) => nodes)).toEqual([4, 5, 6, 7, 8])
  expect(atOnce.map(({ nodes }) => nodes)).toEqual([7, 8])
  for (const { fullest, moved, least, changeBytes } of [...joins, ...atOnce]) {
    expect(fullest).toBeLessThanOrEqual(1.03)
    expect(least).toBeGreaterThan(0)
    expect(moved / least).toBeLessThanOrEqual(1.03)
    expect(changeBytes.length).toBeGreaterThan(3)
  }
  for (const { bytes } of gossip) expect(bytes).toBeGreaterThan(1_000)
})
