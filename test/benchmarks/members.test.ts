import { execFileSync } from 'node:child_process'
import { resolve } from 'node:path'
import { deepTest } from '../tiers'

const TIMEOUT_MS = 600_000

interface Results {
  readonly keys: number
  readonly added: { readonly bytes: number; readonly leastBytes: number }
  readonly replaced: { readonly seconds: number; readonly sinceKillSeconds: number }
  readonly phases: Readonly<Record<string, { readonly calls: number }>>
}

deepTest(
  'benchmarks: members, small: a node is added, another one replaced, and every replica is whole in the end',
  () => {
    const output = execFileSync(
      process.execPath,
      ['bench/cluster/members/main.js', '--small', '--json'],
      {
        // It blocks this process: jest could not end the test.
        timeout: TIMEOUT_MS,
        cwd: resolve(__dirname, '../..'),
        encoding: 'utf8',
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    )
    const { keys, added, replaced, phases } = JSON.parse(output) as Results
    expect(keys).toBe(976)
    expect(added.leastBytes).toBeGreaterThan(0)
    // Some are written anew before the copy reaches them.
    expect(added.bytes).toBeGreaterThan(added.leastBytes / 2)
    expect(replaced.sinceKillSeconds).toBeGreaterThan(replaced.seconds)
    expect(Object.keys(phases)).toHaveLength(5)
    for (const { calls } of Object.values(phases)) expect(calls).toBeGreaterThan(0)
  },
  TIMEOUT_MS,
)
