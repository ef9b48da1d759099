/**
 * Three nodes serve BullMQ, expiring keys, a mirror, SQL and backups at steady rates. In the middle
 * of each period one node restarts: by turns after SIGTERM and after SIGKILL. Memory, open files,
 * disk space and latency of the last period should be those of the second.
 *
 *   npm run bench -- soak [--small] [--minutes 60] [--periods 6] [--only bullmq,sql]
 *     [--repository DIRECTORY] [--out bench/results/soak] [--json]
 *
 * Latency counts from when a call was due. The slowest hundredth of a period's calls lasts about as
 * long as its restart, so the calls before the restart have figures of their own. Wrong data at the end fails the run.
 */
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('../packages/client')
const { describeMachine } = require('./common/machine')
const { number, table } = require('./common/markdown')
const { NodeProcess } = require('./common/node-process')
const { fail, machineLine, printReport, readFlags } = require('./common/report')
const { PROGRAMS } = require('./soak/programs')

const MIB = 2 ** 20
/** Usage is read this many times in each half of a period, because merges make it rise and fall. */
const SAMPLES = 30

const values = readFlags({
  small: { type: 'boolean', default: false },
  minutes: { type: 'string' },
  periods: { type: 'string' },
  only: { type: 'string' },
})
const periodCount = Number(values.periods ?? (values.small ? 1 : 6))
const periodMs = (Number(values.minutes ?? (values.small ? 0.03 : 60)) * 60_000) / periodCount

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
      () => record().latenciesMs.push(performance.now() - dueMs),
      (error) =>
        record().errors.push(error.stderr?.split('\n')[0] || (error.code ?? error.message)),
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
      nodeMiB: Math.max(...usages.map(({ residentBytes }) => residentBytes)) / MIB,
      openFiles: Math.max(...usages.map(({ openFiles }) => openFiles)),
      diskMiB: sum(nodes.flatMap((node) => node.files().map(({ bytes }) => bytes))) / MIB,
      clientMiB: process.memoryUsage.rss() / MIB,
    })
  }
}

async function soak(nodes, directory) {
  const machine = describeMachine(directory)
  await Promise.all(nodes.map((node) => node.start()))
  const client = new CassioClient({ contactPoints: nodes.map(({ address }) => address) })
  await client.connect()
  const names = values.only?.split(',') ?? Object.keys(PROGRAMS)
  const unknown = names.find((name) => !Object.hasOwn(PROGRAMS, name))
  if (unknown !== undefined) throw new Error(`--only knows ${Object.keys(PROGRAMS).join(', ')}`)
  const programs = await Promise.all(
    names.map((name) => PROGRAMS[name]({ client, nodes, directory })),
  )
  const periods = Array.from({ length: periodCount }, () => ({
    samples: [],
    calls: Object.fromEntries(names.map((name) => [name, { latenciesMs: [], errors: [] }])),
  }))
  let current = periods[0]
  const ended = new AbortController()
  const driven = names.map((name, i) => drive(programs[i], () => current.calls[name], ended.signal))
  for (const [i, period] of periods.entries()) {
    current = period
    await sampleUsage(nodes, period.samples)
    for (const each of Object.values(period.calls)) each.calmMs = [...each.latenciesMs]
    await nodes[i % nodes.length].stop(i % 2 === 0 ? 'SIGTERM' : 'SIGKILL')
    await nodes[i % nodes.length].start()
    await sampleUsage(nodes, period.samples)
    console.error(`period ${i + 1} of ${periodCount}: ${JSON.stringify(figuresOf(period))}`)
  }
  ended.abort()
  await Promise.all(driven)
  const wrong = (await Promise.all(programs.map((program) => program.finish()))).flat()
  await client.disconnect()
  return { machine, periodMs, periods: periods.map(figuresOf), wrong }
}

function figuresOf({ samples, calls }) {
  const medianOf = (name) =>
    quantile(
      samples.map((sample) => sample[name]),
      0.5,
    )
  const errors = {}
  for (const [name, each] of Object.entries(calls)) {
    for (const text of each.errors)
      errors[`${name}: ${text}`] = (errors[`${name}: ${text}`] ?? 0) + 1
  }
  const p99 = ([name, { latenciesMs }]) => [`p99 of ${name}, ms`, quantile(latenciesMs, 0.99)]
  const calm = ([name, { calmMs }]) => [
    [`before the restart: p50 of ${name}, ms`, quantile(calmMs, 0.5)],
    [`before the restart: p99 of ${name}, ms`, quantile(calmMs, 0.99)],
  ]
  const rows = {
    'memory of the largest node, MiB': medianOf('nodeMiB'),
    'open files of a node, at most': medianOf('openFiles'),
    'disk of all nodes, MiB': medianOf('diskMiB'),
    'memory of the programs, MiB': medianOf('clientMiB'),
    'processor time of all nodes, % of a core': medianOf('cpuPercent'),
    ...Object.fromEntries(Object.entries(calls).map(p99)),
    ...Object.fromEntries(Object.entries(calls).flatMap(calm)),
    'failed calls': sum(Object.values(errors)),
  }
  return { rows, errors }
}

function markdownOf({ machine, periods, wrong }) {
  const head = ['up to minute', ...periods.map((_, i) => number(((i + 1) * periodMs) / 60_000))]
  const cell = (value) => (value === undefined ? '–' : number(value))
  const row = (name) => [name, ...periods.map(({ rows }) => cell(rows[name]))]
  const errors = periods.flatMap(({ errors }, i) =>
    Object.entries(errors).map(([text, count]) => `- Period ${i + 1}: ${count} times ${text}`),
  )
  const parts = [
    '# Soak',
    `\`npm run bench -- soak\`. ${machineLine(machine)}. Memory, files, disk and processor time are medians within a period.`,
    table(head, Object.keys(periods[0].rows).map(row)),
    errors.join('\n'),
    wrong.length === 0 ? 'At the end the data of all programs was right.' : wrong.join('\n'),
  ]
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`
}

NodeProcess.use(3, { repository: values.repository }, soak).then((results) => {
  printReport(values, markdownOf(results), results)
  process.exit(results.wrong.length === 0 ? 0 : 1)
}, fail)
