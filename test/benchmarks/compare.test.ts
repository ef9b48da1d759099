import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Cleanup } from '../integration/world'
import { deepTest } from '../tiers'

/** The longest comparison takes a minute of processor time. */
const TIMEOUT_MS = 900_000

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** The comparison runs over the build; here only to see that it runs, with the peers that are here. */
function run(...args: string[]): string {
  return execFileSync(process.execPath, ['bench/requests/compare/main.js', ...args], {
    // It blocks this process: jest could not end the test.
    timeout: TIMEOUT_MS,
    cwd: resolve(__dirname, '../..'),
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
}

type Figures = Readonly<Record<string, { median: number; min: number; max: number }>>

interface Results {
  readonly missing: Readonly<Record<string, string>>
  readonly groups: readonly {
    name: string
    systems: readonly string[]
    workloads: readonly { title: string; figures: Readonly<Record<string, Figures>> }[]
  }[]
  readonly failures: readonly unknown[]
}

deepTest(
  'benchmarks: comparison, small: every group has figures of ours and of the peers that are here',
  () => {
    // Cassandra alone would take longer to start than all else together.
    const output = run('--small', '--json', '--systems', 'cassio,redis,etcd,ceiling')
    const { missing, groups, failures } = JSON.parse(output) as Results
    expect(failures).toEqual([])

    const systems = Object.fromEntries(groups.map((group) => [group.name, group.systems]))
    const here = (names: readonly string[]) =>
      names.filter((name) => missing[name.split(' ')[0]!] === undefined)
    const byRedisBenchmark = missing['redis-benchmark'] === undefined && {
      'one-node': here(['cassio', 'redis', 'ceiling']),
      values: here(['cassio', 'redis', 'ceiling']),
      'three-nodes': here(['cassio x3', 'ceiling x3', 'redis x3']),
    }
    const one = ['cassio', 'redis', 'etcd', 'ceiling']
    expect(systems).toEqual({
      start: here([...one, ...one.map((name) => `${name} x3`)]),
      ...byRedisBenchmark,
      'sdk-one': here(one),
      'sdk-three': here([
        ...['cassio x3 group', 'redis x3 WAIT', 'redis x3 WAIT gathered', 'etcd x3'],
      ]),
      'sdk-values': here(['cassio x3 group', 'redis x3 WAIT', 'etcd x3']),
      beside: here(['cassio', 'redis']),
      sizes: ['cassio 16 MiB', ...here(['redis'])],
      atomic: here(['cassio x3 group', 'etcd x3']),
      transactions: here(['cassio x3 group', 'etcd x3']),
      compaction: ['cassio x3 group'],
      soak: ['cassio x3 group'],
    })
    expect(Object.keys(missing)).not.toContain('cassio')
    expect(Object.keys(missing)).not.toContain('ceiling')

    for (const { workloads } of groups) {
      for (const { figures } of workloads) {
        for (const { rate } of Object.values(figures)) {
          if (rate !== undefined) expect(rate.median).toBeGreaterThan(0)
        }
      }
    }
    const ours = (title: string) =>
      groups.flatMap(({ workloads }) => workloads).find((each) => each.title === title)!.figures
        .cassio!
    expect(ours('from start to first answer').ms!.median).toBeGreaterThan(0)
    expect(ours('p99 of the gets, beside sets over alone').ratio!.median).toBeGreaterThan(0)
  },
  TIMEOUT_MS,
)

test(
  'benchmarks: comparison: prints ratios and figures as tables',
  () => {
    const output = run('--small', '--only', 'sdk-one', '--systems', 'cassio,ceiling')
    expect(output).toMatch(/\| calls a second: ours over \| +ceiling \|/)
    expect(output).toMatch(/\| calls a second +\| +cassio \| +ceiling \|/)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: comparison: --checkout measures the nodes and the SDK of that folder',
  async () => {
    const checkout = await cleanup.directory()
    const flags = ['--small', '--only', 'sdk-one', '--systems', 'cassio', '--checkout', checkout]
    expect(() => run(...flags)).toThrow()

    const packages = resolve(__dirname, '../../packages')
    mkdirSync(join(checkout, 'packages/cli/dist'), { recursive: true })
    symlinkSync(join(packages, 'cli/bin'), join(checkout, 'packages/cli/bin'))
    writeFileSync(join(checkout, 'packages/cli/package.json'), '{ "version": "0.0.7" }')
    writeFileSync(
      join(checkout, 'packages/client.js'),
      `require('node:fs').writeFileSync(__dirname + '/loaded', '')
      module.exports = require(${JSON.stringify(join(packages, 'client'))})`,
    )
    const output = run(...flags)
    expect(output).toContain('- checkout: 0.0.7')
    expect(output).toMatch(/\| calls a second: ours over \| +checkout \|/)
    expect(existsSync(join(checkout, 'packages/loaded'))).toBe(true)
  },
  TIMEOUT_MS,
)

test('benchmarks: comparison: --help lists every flag, and a wrong one is refused', () => {
  expect(run('--help')).toContain('--soak-minutes')
  expect(() =>
    execFileSync(process.execPath, ['bench/requests/compare/main.js', '--only', 'everything'], {
      cwd: resolve(__dirname, '../..'),
      encoding: 'utf8',
      stdio: 'pipe',
    }),
  ).toThrow('--only knows start, one-node')
})
