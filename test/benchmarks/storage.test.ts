import { execFileSync } from 'node:child_process'
import { resolve } from 'node:path'
import { deepTest } from '../tiers'

const STORAGE_TIMEOUT_MS = 300_000

/** Benchmarks run over the built packages, as users run them; here only to see that they run. */
function run(...args: string[]): string {
  return execFileSync(process.execPath, args, {
    // It blocks this process: jest could not end the test.
    timeout: STORAGE_TIMEOUT_MS,
    cwd: resolve(__dirname, '../..'),
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
}

interface StorageResults {
  readonly stores: Readonly<Record<string, { version: string; settings: string }>>
  readonly figures: readonly { figure: string; values: Readonly<Record<string, number[]>> }[]
  readonly ratios: readonly { figure: string; over: Readonly<Record<string, number>> }[]
  readonly failures: readonly unknown[]
}

const ALL = 'ours, classic-level, lmdb'
const PROMISES = 'ours, classic-level'

/** The figures of the storage benchmark, and the stores that have them. */
const STORAGE_FIGURES: Readonly<Record<string, string>> = {
  'put.load': ALL,
  'put.uniform': ALL,
  'put.zipfian': ALL,
  batch: ALL,
  durable: ALL,
  'get.memory': ALL,
  'get.uniform': ALL,
  'get.zipfian': ALL,
  'get.blocks': 'ours',
  'get.uniform.cache': 'ours',
  'get.zipfian.cache': 'ours',
  'get.cache': 'ours',
  'get.async.uniform': PROMISES,
  'get.async.zipfian': PROMISES,
  'missing.async': PROMISES,
  missing: ALL,
  deleted: ALL,
  'deleted.compacted': ALL,
  scan: ALL,
  'scan.iterator': 'classic-level',
  'scan.nextv': 'classic-level',
  'memory.key': 'ours',
  'memory.rss': ALL,
  open: ALL,
  'open.disk': ALL,
  'open.replayed': 'ours',
  'open.rss': ALL,
  recovery: 'ours',
  'recovery.bytes': 'ours',
  ...amplification('uniform'),
  ...amplification('zipfian'),
  'stall.puts': ALL,
  'stall.p50': ALL,
  'stall.p99': ALL,
  'stall.p999': ALL,
  'stall.max': ALL,
  'stall.flushes': 'ours',
  'stall.compactions': 'ours',
  'stall.throttled': 'ours',
  'filter.hash.ours': 'ours',
  'filter.has.ours': 'ours',
  'filter.add.ours': 'ours',
  'filter.wrong.ours': 'ours',
  'filter.has.library': 'ours',
  'filter.add.library': 'ours',
  'filter.wrong.library': 'ours',
}

function amplification(choice: string): Record<string, string> {
  const figures: Record<string, string> = { write: 'ours', flushes: 'ours' }
  // Linux alone counts what a process writes.
  if (process.platform === 'linux') figures.kernel = ALL
  for (const when of ['max', 'mean', 'end']) {
    figures[`space.${when}`] = 'ours'
    figures[`space.log.${when}`] = 'ours'
    figures[`disk.${when}`] = ALL
  }
  return Object.fromEntries(
    Object.entries(figures).map(([name, stores]) => [`amplification.${choice}.${name}`, stores]),
  )
}

deepTest(
  'benchmarks: storage, small: has every figure of every store, and ratios',
  () => {
    const output = run('bench/engine/storage/main.js', '--small', '--json')
    const { stores, figures, ratios, failures } = JSON.parse(output) as StorageResults
    expect(failures).toEqual([])
    expect(Object.keys(stores)).toEqual(['ours', 'classic-level', 'lmdb'])

    const measured = figures.map(({ figure, values }) => [figure, namesIn(values, ALL)])
    expect(Object.fromEntries(measured)).toEqual(STORAGE_FIGURES)
    for (const { values } of figures) {
      for (const figure of Object.values(values).flat()) {
        expect(figure).toEqual(expect.any(Number))
        expect(figure).toBeGreaterThanOrEqual(0)
      }
    }
    const puts = ratios.find(({ figure }) => figure === 'put.load')
    expect(Object.keys(puts?.over ?? {})).toEqual(['classic-level', 'lmdb'])
    const compared = ratios.map(({ figure }) => figure)
    for (const figure of ['put.load', 'get.memory', 'missing', 'deleted', 'scan', 'open']) {
      expect(compared).toContain(figure)
    }
  },
  STORAGE_TIMEOUT_MS,
)

function namesIn(values: Readonly<Record<string, unknown>>, order: string): string {
  return order
    .split(', ')
    .filter((name) => values[name] !== undefined)
    .join(', ')
}

deepTest(
  'benchmarks: storage: prints the figures of the chosen stores as a table',
  () => {
    const output = run(
      ...['bench/engine/storage/main.js', '--small', '--only', 'batch,missing,scan'],
      ...['--stores', 'classic-level,lmdb'],
    )
    for (const title of ['in batches of 1,000', 'get of missing keys', 'ordered scan']) {
      expect(output).toContain(title)
    }
    expect(output).toMatch(/\| classic-level \| +lmdb \|/)
  },
  STORAGE_TIMEOUT_MS,
)

deepTest(
  'benchmarks: large values, small: has figures of nodes and of the store',
  () => {
    // Our nodes with such values are part of the comparison with peers.
    const output = run('bench/requests/values.js', '--small', '--json', '--systems', 'ceiling')
    const { nodes, store } = JSON.parse(output) as {
      nodes: { settings: { groups: string[] }; failures: unknown[] }
      store: StorageResults
    }
    expect([nodes.failures, store.failures]).toEqual([[], []])
    expect(nodes.settings.groups).toEqual(['values', 'sdk-values', 'beside', 'sizes'])
    for (const name of ['put.load', 'put.uniform', 'put.zipfian', 'scan']) {
      const { over } = store.ratios.find(({ figure }) => figure === name)!
      expect(over['classic-level']).toBeGreaterThan(0)
    }
  },
  STORAGE_TIMEOUT_MS,
)

deepTest('benchmarks: short ranges, small: has a figure for each read and state', () => {
  const { results } = JSON.parse(run('bench/engine/short-ranges.js', '--small', '--json')) as {
    results: { micros: Record<string, number> }[]
  }
  const figures = results.flatMap(({ micros }) => Object.values(micros))
  expect(figures.filter((micros) => micros > 0).length).toBe(20)
})

deepTest.each(['cold-gets', 'sparse-scans'])(
  'benchmarks: %s, small: counts the bytes read',
  (name) => {
    const { results } = JSON.parse(run(`bench/engine/${name}.js`, '--small', '--json')) as {
      results: { readBytes: number }[]
    }
    expect(results[0]!.readBytes).toBeGreaterThan(0)
  },
)

test('benchmarks: store files, small: the store has the files that it should have', () => {
  const { results } = JSON.parse(run('bench/engine/store-files.js', '--small', '--json')) as {
    results: { figures: Record<string, number> }[]
  }
  expect(results[0]!.figures).toMatchObject({ tables: 8, 'value files': 20, 'open files': 11 })
})

test('benchmarks: storage: --help lists every flag, and a wrong one is refused', () => {
  expect(run('bench/engine/storage/main.js', '--help')).toContain('--only')
  expect(() =>
    execFileSync(process.execPath, ['bench/engine/storage/main.js', '--only', 'everything'], {
      cwd: resolve(__dirname, '../..'),
      encoding: 'utf8',
      stdio: 'pipe',
    }),
  ).toThrow('--only knows put, batch, durable, get-memory, get')
})

deepTest('benchmarks: SDK, small: one node and three give a rate of sets and gets', () => {
  const results = JSON.parse(run('bench/requests/sdk.js', '--small', '--json')) as {
    nodes: number
    sets: number[]
    gets: number[]
  }[]
  expect(results.map(({ nodes }) => nodes)).toEqual([1, 3])
  for (const { sets, gets } of results) {
    for (const rate of [...sets, ...gets]) expect(rate).toBeGreaterThan(0)
  }
})

deepTest('benchmarks: placement: prints the table of balance and movement', () => {
  const output = run('bench/cluster/placement.js')
  expect(output).toContain('moved/minimum')
  expect(output).toContain('partitionOf')
})

deepTest(
  'benchmarks: scripts, small: CPU time for a job of BullMQ and for a single command',
  () => {
    const rows = run('bench/redis/scripts.js', '--small').trim().split('\n').slice(2)
    expect(rows).toEqual([
      expect.stringMatching(/^\| three scripts of BullMQ, for one job \| +[\d,.]+ µs \|$/),
      expect.stringMatching(/^\| a script with one INCR +\| +[\d,.]+ µs \|$/),
    ])
  },
)
