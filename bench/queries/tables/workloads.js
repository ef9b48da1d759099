/** YCSB's workloads for one server: A, B and C by go-ycsb, and E by a loop of our own. */
const { execFile } = require('node:child_process')
const { randomBytes, randomInt } = require('node:crypto')
const { promisify } = require('node:util')
const { KEYSPACE } = require('./servers')
const { callFor } = require('./turns')

const FIELDS = Array.from({ length: 10 }, (_, at) => `field${at}`)
const FIELD_BYTES = 100
/** Fields are cut from this. Like those of go-ycsb, they are random letters, which compress badly. */
const ALPHABET = Buffer.from('abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ')
const LETTERS = randomBytes(2 ** 20).map((byte) => ALPHABET[byte % ALPHABET.length])
const COLUMNS = `(ycsb_key text PRIMARY KEY, ${FIELDS.map((name) => `${name} text`)})`
/** Workload E begins with freshly loaded records, so it has a table that A and B do not update. */
const [UPDATED, LOADED] = ['usertable', 'loaded']
/** The values of the table `LARGE` take this many times our store's memory. */
const LARGE_FACTOR = 10
const LARGE = 'large'
const INSERT_EVERY = 20
/** go-ycsb runs a number of operations, and not for a time. The first turn assumes this rate. */
const FIRST_RATE = 1_000
/** A turn aims a little beyond its time, so that a second run of go-ycsb is never tiny. */
const OVERSHOOT = 1.03
const SECONDS_BY_UNIT = { h: 3_600, m: 60, s: 1, ms: 1e-3, µs: 1e-6 }

/** Runs go-ycsb. @returns the number of operations, and their seconds. */
async function goYcsb(server, options, command, own) {
  const properties = {
    workload: 'core',
    recordcount: recordsOf(own.table, options),
    threadcount: options.threads,
    requestdistribution: options.distribution,
    'cassandra.cluster': server.hosts.join(','),
    'cassandra.keyspace': KEYSPACE,
    // By default its profiler listens on all interfaces.
    'debug.pprof': '127.0.0.1:0',
    silence: false,
    ...own,
  }
  const words = Object.entries(properties).flatMap(([name, value]) => ['-p', `${name}=${value}`])
  const { stdout } = await promisify(execFile)(options.program, [command, 'cassandra', ...words])
  const [, time, summary] = /Run finished, takes (\S+)(.*)/s.exec(stdout) ?? []
  if (time === undefined || /_ERROR|operation err/.test(stdout)) {
    throw new Error(`go-ycsb has had errors with ${server.name}:\n${stdout.slice(-2_000)}`)
  }
  let seconds = 0
  for (const [, amount, unit] of time.matchAll(/([\d.]+)([a-zµ]+)/g)) {
    seconds += Number(amount) * SECONDS_BY_UNIT[unit]
  }
  return { count: Number(/^TOTAL .*?Count: (\d+)/m.exec(summary)[1]), seconds }
}

/** Returns how many records a table gets. */
function recordsOf(table, options) {
  if (table !== LARGE) return Number(options.records)
  const bytes = LARGE_FACTOR * Number(options['store-mib']) * 2 ** 20
  return Math.ceil(bytes / (FIELDS.length * FIELD_BYTES))
}

/** A turn runs go-ycsb again if the operations that it has estimated end too early. */
function readsAndUpdates(server, options, table, readShare) {
  let rate = FIRST_RATE
  return async (seconds) => {
    const all = { count: 0, seconds: 0 }
    while (all.seconds < seconds) {
      const operations = Math.ceil(rate * (OVERSHOOT * seconds - all.seconds))
      const done = await goYcsb(server, options, 'run', {
        table,
        operationcount: Math.max(operations, options.threads),
        readproportion: readShare,
        updateproportion: 1 - readShare,
      })
      all.count += done.count
      all.seconds += done.seconds
      rate = all.count / all.seconds
    }
    return all
  }
}

function newField() {
  const at = randomInt(LETTERS.length - FIELD_BYTES)
  return LETTERS.subarray(at, at + FIELD_BYTES)
}

/**
 * Scans begin at the tokens of random keys, and read from 1 to `rowsMax` rows. Their statement is
 * that of YCSB's binding for Java, because go-ycsb's binding for Cassandra has no scans.
 */
function scansAndInserts(server, options, name, rowsMax) {
  const table = `${KEYSPACE}.${name}`
  const insert = `INSERT INTO ${table} (ycsb_key, ${FIELDS}) VALUES (?${', ?'.repeat(10)})`
  const scan = `SELECT * FROM ${table} WHERE token(ycsb_key) >= token(?) LIMIT ?`
  let calls = 0
  const call = async () => {
    const number = calls++
    const key = Buffer.from(`user:${rowsMax}:${number}`)
    if (number % INSERT_EVERY === 0) return server.execute(insert, [key, ...FIELDS.map(newField)])
    const wanted = 1 + ((number * 37) % rowsMax)
    const limit = Buffer.alloc(4)
    limit.writeInt32BE(wanted)
    const { rows, pagingState } = await server.execute(scan, [key, limit])
    // A scan near the highest token may find fewer rows.
    if (rows.length > wanted || (rows.length < wanted && pagingState !== undefined)) {
      throw new Error(`${server.name} has returned ${rows.length} of ${wanted} rows`)
    }
  }
  return (seconds) => callFor(seconds, options.threads, call)
}

/** Each has its title, a function that returns the `turn` of a load, its table and an argument. */
const WORKLOADS = {
  a: ['A: 50 % updates', readsAndUpdates, UPDATED, 0.5],
  b: ['B: 5 % updates', readsAndUpdates, UPDATED, 0.95],
  c: ['C: reads', readsAndUpdates, UPDATED, 1],
  a10: ["A, ten times our store's memory", readsAndUpdates, LARGE, 0.5],
  c10: ["C, ten times our store's memory", readsAndUpdates, LARGE, 1],
  e: ['E: scans of 1 to 100 rows', scansAndInserts, LOADED, 100],
  e1: ['E: scans of one row', scansAndInserts, LOADED, 1],
  eu: ['E: 1 to 100 rows that A has updated', scansAndInserts, UPDATED, 100],
}

async function loadRecords(server, options, workloads) {
  for (const table of new Set(workloads.map(([, , name]) => name))) {
    await server.createTable(`${table} ${COLUMNS}`)
    await goYcsb(server, options, 'load', { table })
  }
}

module.exports = { LARGE, WORKLOADS, loadRecords, recordsOf }
