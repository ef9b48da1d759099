/**
 * The cost of reading the first row of a queue in one CQL partition: of a new queue, and of one
 * that has passed many rows.
 *
 *   npm run bench -- row-queue [--rows 1000000] [--deletes ranges|rows] [--minutes 10]
 *     [--gc-grace-seconds 0] [--nodes 1] [--repair-interval-ms MS]
 *     [--out bench/results/row-queue] [--json]
 *
 * Rows are written and deleted in groups of 100, by one delete of all rows up to the group's end,
 * or one by one. The old queue is read every 10 s meanwhile, from the start of its CQL partition,
 * which is the worst way to read a queue. Afterwards it is read from its start and from its last
 * position, in turns with the new queue. That ends when a read from the start takes at most 1.2
 * times as long as one of the new queue, or after --minutes.
 */
const { tmpdir } = require('node:os')
const { setTimeout: sleep } = require('node:timers/promises')
const { types } = require('cassandra-driver')
const { CQL_FLAGS, forEachNumber, withCqlNodes } = require('../common/cql-nodes')
const { describeMachine } = require('../common/machine')
const { table } = require('../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  ...CQL_FLAGS,
  rows: { type: 'string', default: '1000000' },
  deletes: { type: 'string', default: 'ranges' },
  minutes: { type: 'string', default: '10' },
})

const GROUP = 100
const ROWS = Math.ceil(Number(flags.rows) / GROUP) * GROUP
const BODY = Buffer.alloc(100, 'job')
const [OLD, NEW] = [0, 1]
const READ_EVERY_MS = 10_000
/** A sample reads each queue this often, but ends after `SAMPLE_MS`. */
const SAMPLE_READS = 200
const SAMPLE_MS = 2_000
const PAUSE_MS = 20_000
const EQUAL_RATIO = 1.2
const FIRST_ROW = 'SELECT * FROM jobs WHERE queue = ? AND id >= ? LIMIT 1'

/** @returns the milliseconds until the queue's first row has arrived, or the read has timed out. */
async function readHead(execute, queue, expected, from = 0) {
  const fromMs = performance.now()
  try {
    const id = (await execute(FIRST_ROW, [queue, from])).first()?.id
    if (id !== expected) throw new Error(`the first row is ${id}, and not ${expected}`)
  } catch (error) {
    if (error.code !== types.responseErrorCodes.readTimeout) throw error
  }
  return performance.now() - fromMs
}

async function passRows(execute, insert) {
  const removeOne = (id) => execute('DELETE FROM jobs WHERE queue = ? AND id = ?', [OLD, id])
  let nextReadMs = 0
  let slowestMs = 0
  for (let from = 0; from < ROWS; from += GROUP) {
    const to = from + GROUP
    await forEachNumber(from + 1, to + 1, GROUP, (id) => insert(OLD, id))
    if (flags.deletes === 'rows') await forEachNumber(from, to, GROUP, removeOne)
    else await execute('DELETE FROM jobs WHERE queue = ? AND id < ?', [OLD, to])
    if (performance.now() < nextReadMs) continue
    slowestMs = Math.max(slowestMs, await readHead(execute, OLD, to))
    nextReadMs = performance.now() + READ_EVERY_MS
  }
  return slowestMs
}

async function sample(execute) {
  const [oldMs, newMs] = await mediansOf(
    () => readHead(execute, OLD, ROWS),
    () => readHead(execute, NEW, ROWS),
  )
  const [resumedMs, besideMs] = await mediansOf(
    () => readHead(execute, OLD, ROWS, ROWS),
    () => readHead(execute, NEW, ROWS, ROWS),
  )
  return { oldMs, newMs, resumedMs, besideMs }
}

/** Runs the reads in turns. @returns the median time of each. */
async function mediansOf(...reads) {
  const times = reads.map(() => [])
  const untilMs = performance.now() + SAMPLE_MS
  do for (const [at, read] of reads.entries()) times[at].push(await read())
  while (times[0].length < SAMPLE_READS && performance.now() < untilMs)
  return times.map((each) => each.sort((a, b) => a - b)[each.length >> 1])
}

async function measure(_nodes, execute) {
  const grace = `gc_grace_seconds = ${Number(flags['gc-grace-seconds'])}`
  await execute(
    `CREATE TABLE jobs (queue int, id int, body blob, PRIMARY KEY (queue, id)) WITH ${grace}`,
  )
  const insert = (queue, id) =>
    execute('INSERT INTO jobs (queue, id, body) VALUES (?, ?, ?)', [queue, id, BODY])
  await insert(OLD, 0)
  await insert(NEW, ROWS)
  const startMs = performance.now()
  const slowestMs = await passRows(execute, insert)
  const endMs = performance.now()
  const samples = []
  for (;;) {
    const seconds = (performance.now() - endMs) / 1_000
    samples.push({ seconds, ...(await sample(execute)) })
    const { oldMs, newMs } = samples.at(-1)
    if (oldMs <= newMs * EQUAL_RATIO || seconds >= Number(flags.minutes) * 60) break
    await sleep(PAUSE_MS)
  }
  return { passSeconds: (endMs - startMs) / 1_000, slowestMs, samples }
}

function markdownOf(machine, { passSeconds, slowestMs, samples }) {
  const pair = (a, b) => [`${a.toFixed(2)} ms`, `${b.toFixed(2)} ms`, (a / b).toFixed(1)]
  const rows = samples.map(({ seconds, oldMs, newMs, resumedMs, besideMs }) => [
    seconds.toFixed(0),
    ...pair(oldMs, newMs),
    ...pair(resumedMs, besideMs),
  ])
  const heads = ['from the start', 'from the last position'].flatMap((way) => [
    `the old queue ${way}`,
    'a new queue',
    'ratio',
  ])
  return `# A queue in a CQL partition

${ROWS.toLocaleString('en')} rows passed in ${passSeconds.toFixed(0)} s,
with deletes of ${flags.deletes} and \`gc_grace_seconds = ${flags['gc-grace-seconds']}\`.
Nodes: ${flags.nodes}. The slowest read meanwhile took ${slowestMs.toFixed(0)} ms.
The table has medians. A read of 10 s has timed out. \`npm run bench -- row-queue\` repeats it.

${machineLine(machine)}

${table(['seconds later', ...heads], rows)}
`
}

async function main() {
  if (!['ranges', 'rows'].includes(flags.deletes)) throw new Error('--deletes is ranges or rows')
  const machine = describeMachine(tmpdir())
  const results = await withCqlNodes(flags, measure)
  printReport(flags, markdownOf(machine, results), { machine, ...results })
}

main().catch(fail)
