import { execFileSync } from 'node:child_process'
import { resolve } from 'node:path'
import { deepTest } from '../tiers'

const TIMEOUT_MS = 600_000

interface Load {
  readonly door: string
  readonly maximum: number
  readonly ok: number
  readonly offeredPerSecond: number
}

interface Results {
  readonly loads: readonly Load[]
  readonly stall: { readonly usual: { readonly failed: number } }
}

deepTest(
  'benchmarks: overload, small: every client writes, and the writes of a stall succeed',
  () => {
    const output = execFileSync(
      process.execPath,
      ['bench/requests/overload/main.js', '--small', '--json'],
      {
        // It blocks this process: jest could not end the test.
        timeout: TIMEOUT_MS,
        cwd: resolve(__dirname, '../..'),
        encoding: 'utf8',
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    )
    const { loads, stall } = JSON.parse(output) as Results
    expect(loads.map(({ door }) => door)).toEqual(['sdk', 'redis', 'pipelines', 'http'])
    for (const { maximum, ok, offeredPerSecond } of loads) {
      expect(Math.min(maximum, ok, offeredPerSecond)).toBeGreaterThan(0)
    }
    expect(stall.usual.failed).toBe(0)
  },
  TIMEOUT_MS,
)
