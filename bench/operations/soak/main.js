/**
 * Three nodes serve BullMQ, expiring keys and indexed CQL rows, a mirror, SQL and backups.
 * In the middle of each period the first or the second node restarts, after SIGTERM or SIGKILL.
 * The third runs throughout, so that a slow leak shows (memory.js).
 *
 *   npm run bench -- soak [--small] [--minutes 60] [--periods 6] [--only bullmq,sql]
 *     [--cores 1] [--lane-mib 1024] [--repository DIRECTORY] [--out bench/results/soak] [--json]
 *
 * --lane-mib: the total memory of each lane. The budgets of a small node fill sooner.
 * --repository: runs the nodes and backups of another built checkout, under this one's load.
 *
 * Latency counts from when a call was due. The slowest hundredth of a period's calls lasts about as
 * long as its restart, so the calls before the restart have figures of their own.
 *
 * The exit code is 1 if data was wrong, a call has failed while all nodes ran, or a figure has
 * grown beyond its limit in soak/trends.js. Disk use needs a quarter of an hour to reach its level,
 * so a much shorter run shows growth. It needs Linux.
 */
const { AssertionError } = require('node:assert')
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('../../../packages/client')
const { HOSTS, untilShared } = require('../../cluster/cores/machines')
const { describeMachine } = require('../../common/machine')
const { number, table } = require('../../common/markdown')
const { NodeProcess } = require('../../common/node-process')
const { fail, machineLine, printReport, readFlags } = require('../../common/report')
const { measureMemory, PROBE_ENV } = require('./memory')
const { PROGRAMS } = require('./programs')
const { LIMITS, rowsOf } = require('./trends')

const MIB = 2 ** 20
/** The nodes and signals of the restarts. BullMQ's producer and a worker use these two nodes. */
const RESTARTS = [
  [0, 'SIGTERM'],
  [1, 'SIGKILL'],
  [0, 'SIGKILL'],
  [1, 'SIGTERM'],
]
/** Calls may fail from a node's stop until this long after its start. */
const RECOVERY_MS = 30_000
/** The report names this many wrong answers of each program. */
const WRONG_MAX = 10
/** Usage is read this many times in each half of a period, because merges make it rise and fall. */
const SAMPLES = 30

const values = readFlags({
  small: { type: 'boolean', default: false },
  minutes: { type: 'string' },
  periods: { type: 'string' },
  only: { type: 'string' },
  cores: { type: 'string' },
  'lane-mib': { type: 'string' },
})
const cores = Number(values.cores ?? 1)
/** The default is the memory that docs/operating/sizing.md begins with. */
const laneMiB = Number(values['lane-mib'] ?? 1_024)
const NODE_FLAGS = ['--total-memory-bytes', `${cores * laneMiB}MiB`]
// A small node would start a child with these variables, which the heap probe could not reach.
if (laneMiB < 1_024) {
  process.env.MALLOC_MMAP_THRESHOLD_ ||= '131072'
  process.env.MALLOC_ARENA_MAX ||= '1'
}
if (cores > 1) NODE_FLAGS.push('--cores', `${cores}`)
const periodCount = Number(values.periods ?? (values.small ? 1 : 6))
const periodMs = (Number(values.minutes ?? (values.small ? 0.03 : 60)) * 60_000) / periodCount
const COMMAND = ['minutes', 'periods', 'only', 'cores', 'lane-mib']
  .filter((flag) => values[flag] !== undefined)
  .reduce((command, flag) => `${command} --${flag} ${values[flag]}`, 'npm run bench -- soak')

const sum = (numbers) => numbers.reduce((total, each) => total + each, 0)
const quantile = (numbers, share) =>
  [...numbers].sort((a, b) => a - b)[Math.floor((numbers.length - 1) * share)]

/** Makes a program's calls when they are due, whether or not the earlier ones have ended. */
async function drive(program, record, signal) {
  const inFlight = new Set()
  const startMs = performance.now()
  for (let n = 0; !signal.aborted; n += 1) {
    const dueMs = startMs + (n * 1_000) / program.perSecond
    if (dueMs > performance.now()) {
      await sleep(dueMs - performance.now(), undefined, { signal }).catch(() => {})
    }
    const call = program.call(n).then(
      () => record({ latencyMs: performance.now() - dueMs }),
      (error) => record({ error }),
    )
    inFlight.add(call)
    void call.then(() => inFlight.delete(call))
  }
  await Promise.all(inFlight)
}

async function sampleUsage(nodes, samples) {
  const cpuOf = (usages) => sum(usages.map(({ cpuMicros }) => cpuMicros)) / 1_000
  for (let i = 0; i < SAMPLES; i += 1) {
    const [beforeMs, cpuBeforeMs] = [performance.now(), cpuOf(nodes.map((node) => node.usage()))]
    await sleep(periodMs / 2 / SAMPLES)
    const usages = nodes.map((node) => node.usage())
    samples.push({
      cpuPercent: (100 * (cpuOf(usages) - cpuBeforeMs)) / (performance.now() - beforeMs),
      restartedMiB: Math.max(usages[0].residentBytes, usages[1].residentBytes) / MIB,
      lastingMiB: usages[2].residentBytes / MIB,
      openFiles: Math.max(...usages.map(({ openFiles }) => openFiles)),
      diskMiB: sum(nodes.flatMap((node) => node.files().map(({ bytes }) => bytes))) / MIB,
      clientMiB: process.memoryUsage.rss() / MIB,
    })
  }
}

async function soak(nodes, directory) {
  const machine = describeMachine(directory)
  await Promise.all(nodes.map((node, i) => node.start(i === 2 ? { env: PROBE_ENV } : {})))
  const client = new CassioClient({ contactPoints: nodes.map(({ address }) => address) })
  await client.connect()
  await untilShared(client, cores)
  const names = values.only?.split(',') ?? Object.keys(PROGRAMS)
  const unknown = names.find((name) => !Object.hasOwn(PROGRAMS, name))
  if (unknown !== undefined) throw new Error(`--only knows ${Object.keys(PROGRAMS).join(', ')}`)
  const programs = await Promise.all(
    names.map((name) => PROGRAMS[name]({ client, nodes, directory })),
  )
  const newHalf = () => Object.fromEntries(names.map((name) => [name, []]))
  const newPeriod = () => ({ samples: [], calm: newHalf(), restarted: newHalf() })
  // Only the figures of a period are kept. Its calls would count as growth of the programs.
  const [columns, failures] = [[], []]
  const wrong = names.map(() => [])
  let period = newPeriod()
  let half = period.calm
  let excusedUntilMs = 0
  const ended = new AbortController()
  const driven = names.map((name, i) => {
    const record = (outcome) => {
      if (outcome.error instanceof AssertionError) wrong[i].push(outcome.error.message)
      else half[name].push({ ...outcome, isExcused: performance.now() < excusedUntilMs })
    }
    return drive(programs[i], record, ended.signal)
  })
  for (let i = 0; i < periodCount; i += 1) {
    await sampleUsage(nodes, period.samples)
    half = period.restarted
    const [index, signal] = RESTARTS[i % RESTARTS.length]
    excusedUntilMs = Number.POSITIVE_INFINITY
    await nodes[index].stop(signal)
    await nodes[index].start()
    excusedUntilMs = performance.now() + RECOVERY_MS
    await sampleUsage(nodes, period.samples)
    period.memory = await measureMemory(nodes[2], nodes.slice(0, 2))
    if (i === periodCount - 1) {
      ended.abort()
      await Promise.all(driven)
    }
    columns.push(figuresOf(period))
    failures.push(...failuresOf(period, i))
    console.error(`period ${i + 1}: ${JSON.stringify(Object.fromEntries(columns[i]))}`)
    period = newPeriod()
    half = period.calm
  }
  for (const [i, program] of programs.entries()) wrong[i].push(...(await program.finish()))
  await client.disconnect()
  return {
    machine,
    periodMs,
    perSecond: Object.fromEntries(names.map((name, i) => [name, programs[i].perSecond])),
    rows: rowsOf(columns),
    failures,
    wrong: names.flatMap((name, i) => wrong[i].slice(0, WRONG_MAX).map((it) => `${name}: ${it}`)),
  }
}

/** Returns `[name, value, limit]` for each figure of a period. The limit is optional. */
function figuresOf({ samples, memory, calm, restarted }) {
  const medianOf = (name) =>
    quantile(
      samples.map((sample) => sample[name]),
      0.5,
    )
  const latency = (outcomes, share) =>
    quantile(
      outcomes.flatMap(({ latencyMs }) => latencyMs ?? []),
      share,
    )
  const names = Object.keys(calm)
  const outcomes = [calm, restarted].flatMap(Object.values).flat()
  return [
    ['memory of the node that never restarts, MiB', medianOf('lastingMiB')],
    ['memory of the larger other node, MiB', medianOf('restartedMiB')],
    ...memory,
    ['memory of the programs, MiB', medianOf('clientMiB'), LIMITS.memory],
    ['open files of a node, at most', medianOf('openFiles'), LIMITS.files],
    ['disk of all nodes, MiB', medianOf('diskMiB'), LIMITS.disk],
    ['processor time of all nodes, % of a core', medianOf('cpuPercent'), LIMITS.processor],
    ...names.map((name) => [
      `p99 of ${name}, ms`,
      latency([...calm[name], ...restarted[name]], 0.99),
      LIMITS.latencyWithRestart,
    ]),
    ...names.flatMap((name) => [
      [`before the restart: p50 of ${name}, ms`, latency(calm[name], 0.5)],
      [`before the restart: p99 of ${name}, ms`, latency(calm[name], 0.99), LIMITS.latency],
    ]),
    ['failed calls', outcomes.filter(({ error }) => error !== undefined).length],
  ]
}

/** Counts the failed calls of a period by their program and error. */
function failuresOf({ calm, restarted }, index) {
  return [true, false].flatMap((isCalm) => {
    const counts = new Map()
    for (const [name, outcomes] of [calm, restarted].flatMap(Object.entries)) {
      for (const { error, isExcused } of outcomes) {
        if (error === undefined || isExcused === isCalm) continue
        const said = error.stderr || (typeof error.code === 'string' ? error.code : error.message)
        const text = `${name}: ${said.split('\n')[0]}`
        counts.set(text, (counts.get(text) ?? 0) + 1)
      }
    }
    return [...counts].map(([text, count]) => ({ period: index + 1, isCalm, text, count }))
  })
}

/** Returns a sentence for each reason why the run has failed. */
function faultsOf({ rows, failures, wrong }) {
  return [
    ...wrong.map((text) => `Wrong data of ${text}.`),
    ...(failures.some(({ isCalm }) => isCalm) ? ['Calls have failed while all nodes ran.'] : []),
    ...rows.filter(({ fault }) => fault).map(({ fault, name }) => `${fault}: ${name}.`),
  ]
}

function markdownOf(results) {
  const { machine, perSecond, rows, failures } = results
  const minutes = rows[0].figures.map((_, i) => number(((i + 1) * periodMs) / 60_000))
  const cell = (value) => (value === undefined ? '–' : number(value))
  const percent = (share) => `${share < 0 ? '−' : '+'}${Math.round(Math.abs(share) * 100)} %`
  const row = ({ name, figures, growth }) => [
    name,
    ...figures.map(cell),
    growth === undefined ? '' : percent(growth),
  ]
  const rates = Object.entries(perSecond).map(([name, rate]) => `${name} ${number(rate * 60)}`)
  const failed = failures.map(
    ({ period, isCalm, text, count }) =>
      `- Period ${period}, ${isCalm ? 'while all nodes ran' : 'at the restart'}: ${count} times ${text}`,
  )
  const filling = rows.filter(({ isFilling }) => isFilling)
  const isJudged = rows.some(({ isFlat }) => isFlat !== undefined)
  const verdict = isJudged ? 'every figure is within its limit' : 'a trend needs three periods'
  const parts = [
    '# Soak',
    `\`${COMMAND}\`. ${machineLine(machine)}. Calls a minute: ${rates.join('; ')}.`,
    'Memory, files, disk and processor time are medians within a period. Growth leaves out the\n' +
      'first period, and compares the later half of the others with the earlier half.',
    'Heap, buffers and budgets are those of the node that never restarts, at the end of a period.',
    table(['up to minute', ...minutes, 'growth'], rows.map(row)),
    failed.join('\n'),
    filling.map(({ name }) => `A cache is still filling, within its limit: ${name}.`).join('\n'),
    faultsOf(results).join('\n') || `The data of all programs was right, and ${verdict}.`,
  ]
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`
}

// Cassandra's driver uses only one node of each IP address.
const options = { repository: values.repository, hosts: HOSTS, flags: NODE_FLAGS }
NodeProcess.use(HOSTS.length, options, soak).then((results) => {
  printReport(values, markdownOf(results), results)
  process.exit(faultsOf(results).length === 0 ? 0 : 1)
}, fail)
