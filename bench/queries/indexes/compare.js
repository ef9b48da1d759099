// @ts-check
const assert = require('node:assert/strict')
const { setTimeout: pause } = require('node:timers/promises')
const { forEachNumber } = require('../../common/cql-nodes')
const { number, table } = require('../../common/markdown')
const { allowsRatio, hasStoppedFalling, warmUp, warmUpText } = require('../../common/warm-up')
const { int } = require('./side')

/** @typedef {import('./side').Side} Side */
/** @typedef {[where: string, count: number, valuesOf: (id: number) => Buffer[]]} Query */

const BODY = Buffer.alloc(100, 'b')
const INSERT = 'INSERT INTO users (id, email, team, score, body) VALUES (?, ?, ?, ?, ?)'
/** The rows are loaded in this many parts. The second half of them counts. */
const PARTS = 10
const WARM_WINDOWS_MAX = 18
/** A server that uses less of a core has finished its flushes and merges. */
const CALM_SHARE = 0.1

/** @param {number} id */
const emailOf = (id) => Buffer.from(`${(Math.imul(id, 0x9e3779b1) >>> 0).toString(36)}@mail.test`)
/** @param {number} id */
const teamOf = (id) => int(Math.floor(id / 10))

/** @type {Record<string, Query>} */
const QUERIES = {
  'equality, 1 row': ['email = ?', 1, (id) => [emailOf(id)]],
  'equality, 10 rows': ['team = ?', 10, (id) => [teamOf(id)]],
  'range, 100 rows': ['score >= ? AND score < ?', 100, (id) => [int(id), int(id + 100)]],
  'first 10 of 10,000 in a range': [
    'score >= ? AND score < ? LIMIT 10',
    10,
    (id) => [int(id), int(id + 10_000)],
  ],
  'equality and a wide range': ['team = ? AND score >= 0', 10, (id) => [teamOf(id)]],
}

/** Returns the microseconds for a row in each part, with the background work that it has caused. */
async function load(/** @type {Side} */ { connection, micros }, /** @type {number} */ rows) {
  await connection.query(
    'CREATE TABLE users (id int PRIMARY KEY, email text, team int, score int, body blob)',
  )
  for (const column of ['email', 'team', 'score']) {
    await connection.query(`CREATE INDEX ON users (${column}) USING 'sai'`)
  }
  const parts = []
  for (let from = 0; from < rows; from += rows / PARTS) {
    const before = micros()
    await forEachNumber(from, from + rows / PARTS, 32, (/** @type {number} */ id) =>
      connection.execute(INSERT, [int(id), emailOf(id), teamOf(id), int(id), BODY]),
    )
    for (let last = 0; parts.length === PARTS - 1 && micros() - last > CALM_SHARE * 2e6; ) {
      last = micros()
      await pause(2_000)
    }
    parts.push((micros() - before) / (rows / PARTS))
  }
  return parts
}

/**
 * Runs the queries in turn, 16 at a time, and returns the server's microseconds for one.
 * @param {Side} side @param {Query[]} queries @param {number} rows @param {number} seconds
 */
async function turn({ connection, micros }, queries, rows, seconds) {
  const [before, endMs] = [micros(), performance.now() + 1_000 * seconds]
  let calls = 0
  const caller = async () => {
    while (performance.now() < endMs) {
      const [where, count, valuesOf] = /** @type {Query} */ (queries[calls++ % queries.length])
      const values = valuesOf(Math.floor(Math.random() * (rows - 100)))
      const result = await connection.execute(`SELECT * FROM users WHERE ${where}`, values)
      assert.equal(result.rows.length, count, where)
    }
  }
  await Promise.all(Array.from({ length: 16 }, caller))
  return (micros() - before) / calls
}

/** @param {Side[]} sides Ours is the first. @param {number} rows @param {number} seconds */
async function compare(sides, rows, seconds) {
  const records = []
  for (const side of sides) {
    console.error(`loading ${side.name}, and warming it up`)
    const parts = await load(side, rows)
    const window = () => turn(side, Object.values(QUERIES), rows, (2 * seconds) / 3)
    const warmth = await warmUp(window, sides.length > 1 ? WARM_WINDOWS_MAX : 1)
    const insert = parts.slice(PARTS / 2).reduce((sum, each) => sum + each) / (PARTS / 2)
    records.push({ about: side.about, parts, warmth, micros: [insert] })
  }
  for (const query of Object.values(QUERIES)) {
    for (const [at, side] of sides.entries()) {
      records[at]?.micros.push(await turn(side, [query], rows, seconds))
    }
  }
  const isFair = allowsRatio(records[1]?.warmth, seconds)
  const hasWarmInserts = hasStoppedFalling(records[1]?.parts ?? [])
  const columns = records.map(({ micros }) => micros)
  const lines = ['insert with three indexes', ...Object.keys(QUERIES)].map((name, at) => {
    const micros = columns.map((column) => Number(column[at]))
    return [
      name,
      ...micros.map(number),
      isFair && (at > 0 || hasWarmInserts) ? number(Number(micros[0]) / Number(micros[1])) : '–',
    ]
  })
  const notes = records.map(
    ({ about, parts, warmth }) =>
      `- ${about}. Inserts by tenths: ${parts.map(number).join(', ')} µs. ` +
      `Warm-up of queries: ${warmUpText(warmth)}.`,
  )
  const text = [
    `${number(rows)} rows. The second half of the inserts counts, with its flushes and merges. ` +
      `Each query runs for ${seconds} s, 16 at a time.`,
    table(["the server's processor time, µs", ...sides.map(({ name }) => name), 'ratio'], lines),
    notes.join('\n'),
  ].join('\n\n')
  return { text, records }
}

module.exports = { compare }
