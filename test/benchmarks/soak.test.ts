import { spawn } from 'node:child_process'
import { once } from 'node:events'

const { expiring, TTL_MS } = require('../../bench/operations/soak/expiring')
const memory = require('../../bench/operations/soak/memory')
const { LIMITS, rowsOf, trendOf } = require('../../bench/operations/soak/trends')

test.each([
  ['a low first period', [100, 500, 500, 500, 510, 510], true],
  ['a saw', [500, 400, 600, 400, 600, 400], true],
  ['a leak', [400, 440, 480, 520, 560, 600], false],
  ['a period without a call', [400, 400, undefined, 400, undefined, 800], false],
  ['two periods', [400, 800], undefined],
])('benchmarks: soak: the trend of %s', (_, values, isFlat) => {
  expect(trendOf(values, LIMITS.memory)?.isFlat).toBe(isFlat)
})

test.each([
  ['keeps values for their time to live', TTL_MS, 0, undefined],
  ['loses values', TTL_MS / 3, 0, /is lost/],
  ['keeps values for ever', Number.POSITIVE_INFINITY, 0, /has not expired/],
  ['changes values', TTL_MS, 1, /is wrong/],
])('benchmarks: soak: a store that %s', async (_, keptMs, cutBytes, fault) => {
  const values: Buffer[] = []
  let nowMs = 0
  const store = {
    perSecond: 1,
    write: (_n: number, value: Buffer) => values.push(value.subarray(cutBytes)),
    read: (n: number) => (nowMs < n * 1_000 + keptMs ? values[n] : undefined),
  }
  const program = expiring(store, () => nowMs)
  const run = async () => {
    for (; nowMs < 2 * TTL_MS; nowMs += 1_000) await program.call(nowMs / 1_000)
  }
  if (fault === undefined) await expect(run()).resolves.toBeUndefined()
  else await expect(run()).rejects.toThrow(fault)
})

const STEP_BYTES = 16 * 2 ** 20
const BUFFER = `Buffer.alloc(${STEP_BYTES}, 1)`
const ARRAY = `Array(${STEP_BYTES / 8}).fill(0.5)`
const LEAK = { name: 'heap and buffers outside the budgets, MiB', fault: 'Not flat' }
const STORE = 'budget store, MiB'

test.each([
  ['makes garbage', `kept = [${BUFFER}, ${ARRAY}]`, '', 3, []],
  ['leaks objects', `kept.push(${ARRAY})`, '', 3, [LEAK]],
  ['leaks buffers', `kept.push(${BUFFER})`, '', 3, [LEAK]],
  ['fills a cache', `kept.push(${BUFFER})`, 'store', 3, [{ name: STORE, isFilling: true }]],
  ['leaks beside a cache', `kept.push(${BUFFER}, ${ARRAY})`, 'store', 3, [LEAK, { name: STORE }]],
  ['overfills a cache', `kept.push(${BUFFER})`, 'store', 2, [{ fault: 'Above its limit' }]],
  ['never ends its calls', `kept.push(${BUFFER})`, 'calls', 3, [{ fault: 'Not flat' }]],
])('benchmarks: soak: a process that %s', async (_, step, budget, stepsMax, expected) => {
  const program = `let kept = []; process.on('message', () => { ${step}; process.send(0) })`
  const child = spawn(process.execPath, ['-e', program], {
    env: { ...process.env, ...memory.PROBE_ENV },
    stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
  })
  const columns = []
  try {
    for (const period of [1, 2, 3]) {
      child.send(0)
      await once(child, 'message')
      const budgets = memory.budgetsIn(
        `cassiopeia_memory_used_bytes{budget="${budget}"} ${period * STEP_BYTES}\n` +
          `cassiopeia_memory_share_bytes{budget="${budget}"} ${stepsMax * STEP_BYTES}\n`,
      )
      columns.push(memory.figuresOfMemory(await memory.collectedMemoryOf(child), budgets))
    }
  } finally {
    child.kill()
  }
  const rows: { name: string; isFlat?: boolean }[] = rowsOf(columns)
  // Resident memory is left out, because it depends on the allocator.
  const grown = rows.filter(({ name, isFlat }) => isFlat === false && !name.startsWith('memory'))
  expect(grown).toMatchObject(expected)
})
