import { execFileSync } from 'node:child_process'
import { resolve } from 'node:path'
import { deepTest } from '../tiers'

const TIMEOUT_MS = 300_000

/** Benchmarks of whole clusters run over the build; here only to see that they run. */
function run(...args: string[]): string {
  return execFileSync(process.execPath, args, {
    // It blocks this process: jest could not end the test.
    timeout: TIMEOUT_MS,
    cwd: resolve(__dirname, '../..'),
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
}

deepTest(
  'benchmarks: convergence, small: a node catches up by hints, and by comparing replicas',
  () => {
    const output = run(
      'bench/cluster/convergence.js',
      '--writes',
      '100',
      '--value-bytes',
      '10',
      '--json',
    )
    const results = JSON.parse(output) as {
      way: string
      writes: number
      convergenceMs: number
      cellsPerSecond: number
    }[]
    expect(results.map(({ way, writes }) => [way, writes])).toEqual([
      ['hints', 100],
      ['comparing replicas', 100],
    ])
    for (const { convergenceMs, cellsPerSecond } of results) {
      expect(convergenceMs).toBeGreaterThan(0)
      expect(cellsPerSecond).toBeGreaterThan(0)
    }
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: SQL, small: on real threads all rows and events come, and an endless query ends',
  () => {
    const { results } = JSON.parse(run('bench/queries/sql/main.js', '--small', '--json')) as {
      results: { node: { events: Record<string, { p99: number }> } }[]
    }
    const times = Object.values(results[0]!.node.events)
    expect(times.map(({ p99 }) => p99 > 0)).toEqual([true, true, true, true])
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: SQL inserts, small: all rows are stored, and a claim takes memory',
  () => {
    const { rowBytes } = JSON.parse(run('bench/queries/sql-inserts.js', '--small', '--json')) as {
      rowBytes: Record<'plain' | 'UNIQUE', number>
    }
    expect(rowBytes.UNIQUE).toBeGreaterThan(rowBytes.plain)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: scan, small: every key comes once, before and after a flush',
  () => {
    const { results } = JSON.parse(run('bench/requests/scan.js', '--small', '--json')) as {
      results: { keys: number; where: string; figures: Record<string, number[]> }[]
    }
    expect(results.map(({ keys, where }) => [keys, where])).toEqual([
      [500, 'as written'],
      [500, 'in tables'],
    ])
    for (const { figures } of results) {
      expect(Object.keys(figures)).toContain('keys()')
      for (const [figure] of Object.values(figures)) expect(figure).toBeGreaterThan(0)
    }
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: gateway, small: every request is answered',
  () => {
    const output = run('bench/redis/gateway.js', '--small', '--rounds', '1')
    expect(output).toMatch(/^set, depth 16: \d+ ns .*\nget, depth 16: \d+ ns .*\n$/)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: transfer, small: a file comes into a cluster, is equal, and comes out of it again',
  () => {
    const { keys, seconds } = JSON.parse(
      run('bench/operations/transfer.js', '--small', '--json'),
    ) as {
      keys: number
      seconds: Readonly<Record<string, number[]>>
    }
    expect(keys).toBe(2_000)
    expect(Object.keys(seconds)).toHaveLength(4)
    for (const each of Object.values(seconds)) expect(each).toEqual([expect.any(Number)])
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: files, small: what comes back is what was sent',
  () => {
    const { mib, figures } = JSON.parse(run('bench/services/files.js', '--small', '--json')) as {
      mib: number
      figures: Readonly<Record<string, { in: number[]; out: number[] }>>
    }
    expect(mib).toBe(2)
    // nginx need not be there.
    for (const name of ['one node', 'three nodes, three replicas']) {
      expect(figures[name]!.in[0]).toBeGreaterThan(0)
      expect(figures[name]!.out[0]).toBeGreaterThan(0)
    }
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: hosts, small: changes reach the followers of the nodes and of an agent',
  () => {
    const { results } = JSON.parse(run('bench/services/hosts.js', '--small', '--json')) as {
      results: { agent: { residentMib: number }; delayMs: { median: number } }[]
    }
    expect(results).toHaveLength(3)
    for (const { agent, delayMs } of results) {
      expect(Math.min(agent.residentMib, delayMs.median)).toBeGreaterThan(0)
    }
  },
)

deepTest(
  'benchmarks: idle, small: the cost of a lone node and of one of three, beside Redis if installed',
  () => {
    const { results } = JSON.parse(run('bench/operations/idle.js', '--small', '--json')) as {
      results: { name: string; nodes: number; percentOfCore: number[]; residentMib: number[] }[]
    }
    const own = results.filter(({ name }) => name === 'cassio')
    expect(own.map(({ nodes, percentOfCore }) => [nodes, percentOfCore.length])).toEqual([
      [1, 1],
      [3, 3],
    ])
    for (const mib of results.flatMap(({ residentMib }) => residentMib)) {
      expect(mib).toBeGreaterThan(0)
    }
    expect(results.flatMap(({ percentOfCore }) => percentOfCore)).not.toContain(null)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: queues, small: jobs and transactions on one node, beside Redis where it is installed',
  () => {
    const args = ['--small', '--json', '--only', 'bullmq,transactions', '--nodes', '1']
    args.push('--backlog', '10')
    const { parts } = JSON.parse(
      run('bench/redis/queues/main.js', ...args, '--sync', 'periodic'),
    ) as {
      parts: { unit: string; figures: { name: string; rates: number[]; failures: string[] }[] }[]
    }
    expect(parts.map(({ unit }) => unit)).toEqual(['job', 'transaction', 'transaction'])
    for (const { figures } of parts) {
      expect(figures.map(({ name }) => name)).toContain('cassio x1 periodic')
      for (const { rates, failures } of figures) {
        expect(failures).toEqual([])
        expect(rates[0]).toBeGreaterThan(0)
      }
    }
  },
  TIMEOUT_MS,
)

test(
  'benchmarks: Redis commands, small: a row where Redis is installed, and pipelines on one key',
  () => {
    const args = ['--small', '--json', '--only', 'lpop,one-key', '--depths', '1']
    const { commands, oneKey } = JSON.parse(run('bench/redis/redis-commands/main.js', ...args))
    for (const { micros } of commands) expect(micros.median).toBeGreaterThan(0)
    expect(oneKey['RPUSH to one list'].overSets.median).toBeGreaterThan(0)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: collections, small: each command has a figure for each size, and so has a queue',
  () => {
    const { commands, queue } = JSON.parse(
      run('bench/redis/collections/main.js', '--small', '--json'),
    )
    expect(commands.rows).toHaveLength(6)
    for (const { growth } of commands.rows) expect(growth.median).toBeGreaterThan(0)
    expect(queue.rows.at(-1).passed).toBe(1_000)
  },
  TIMEOUT_MS,
)

test(
  'benchmarks: streams, small: what an XADD costs',
  () => {
    const rows = run('bench/redis/streams.js', '--small').trim().split('\n')
    expect(rows.at(-1)).toMatch(/^\| 1 \| 0\.0625 \| [\d.]+ \| [\d.]+ \| [\d.]+ \|$/)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: TLS, small: requests and connections have figures with and without it',
  () => {
    const rows = run('bench/requests/tls.js', '--small').split('\n')
    const measured = rows.filter((row) => /^\| (SDK|a new connection)/.test(row))
    expect(measured).toHaveLength(7)
    for (const row of measured) expect(row).not.toMatch(/NaN|undefined/)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: rendered files, small: a delay is measured, and no host stays broken',
  () => {
    const output = run('bench/services/render/main.js', '--small')
    expect(output).toMatch(/\| +3 \| +[\d.,]+ \| +[\d.,]+ \|/)
    expect(output).toMatch(/\| yes +\| +1s \| +[1-3] \| +0 \|/)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: repair-cost, small: every repair ends, and flushes nothing',
  () => {
    const { repairs, merged } = JSON.parse(
      run('bench/cluster/repair-cost.js', '--small', '--json'),
    ) as {
      repairs: { verified: number; flushes: number }[]
      merged: { readBytes: number }[]
    }
    expect(repairs).toMatchObject(Array(5).fill({ verified: 1_024, flushes: 0 }))
    expect(merged[2]!.readBytes).toBeLessThan(merged[0]!.readBytes)
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: backup, small: after all disks are lost, the accounts add up as before',
  () => {
    const { drill } = JSON.parse(
      run('bench/operations/backup/main.js', '--small', '--only', 'drill', '--json'),
    )
    expect(drill.sum).toBe(100_000)
    expect(drill.points[0].kind).toBe('full')
    expect(drill.points.at(-1).kind).toBe('increment')
  },
  TIMEOUT_MS,
)

deepTest(
  'benchmarks: soak, small: every program is served, and finds its data right',
  () => {
    const { rows, wrong } = JSON.parse(run('bench/operations/soak/main.js', '--small', '--json'))
    const served = { name: expect.stringMatching(/^p99/), figures: [expect.any(Number)] }
    expect(rows.filter(({ name }: { name: string }) => name.startsWith('p99'))).toEqual(
      Array(6).fill(served),
    )
    expect(wrong).toEqual([])
  },
  TIMEOUT_MS,
)

deepTest('benchmarks: versions, small: each turn has a figure for both clusters', () => {
  const flags = ['--small', '--nodes', '3', '--turns', '1', '--starts', '2', '--json']
  const { rows } = JSON.parse(run('bench/requests/versions/main.js', ...flags))
  const turns = Array(2).fill([expect.any(Number), expect.any(Number)])
  const atomic = ['increment', 'transaction'].flatMap((name) => [name, `${name}, one at a time`])
  const works = [
    ...['set', 'get', 'set at ONE', 'get at ONE', ...atomic].map((name) => `sdk: ${name}`),
    'bullmq: job',
    'sql: row of an import',
  ]
  expect(rows).toMatchObject(works.map((work) => ({ nodes: 3, work, turns, rates: turns })))
})

deepTest("benchmarks: the SDK's cost, small: each turn has a figure for both programs", () => {
  run('scripts/pack.js', '--folders')
  const { rows } = JSON.parse(
    run('bench/requests/sdk-cost.js', '--small', '--starts', '1', '--json'),
  )
  const turns = Array(4).fill([expect.any(Number), expect.any(Number)])
  const ofCommand = (command: string) => Array(3).fill({ command, turns })
  expect(rows).toMatchObject([...ofCommand('get'), ...ofCommand('set')])
})

deepTest(
  'benchmarks: vectors, small: the nearest rows are found with each filter',
  () => {
    const { systems } = JSON.parse(run('bench/queries/vectors.js', '--small', '--json')) as {
      systems: { recalls: number[] }[]
    }
    // Noise is the hardest data: its recall is about 0.9, and varies with the order of the inserts.
    expect(Math.min(...systems[0]!.recalls)).toBeGreaterThan(0.8)
  },
  TIMEOUT_MS,
)
