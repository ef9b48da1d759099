import { type Call, type CqlClient, inWords } from './cql-client'
import type { Stage, TableWorkload } from './stage'

/** Rows lie this far apart, so that many different ranges delete the same row. */
const GAP = 10
/** Only the outermost pairs of rows are changed. */
const PAIRS_MAX = 4
/** A timestamp that is this far off makes dated cells. */
const DATED_MS = 8_000

interface Row {
  readonly p: number
  readonly c: number | null
  readonly a: number | null
  readonly l: number[] | null
  readonly m: Map<number, number> | null
  readonly s: number | null
  readonly u: number | null
  readonly v: number | null
  readonly w: number | null
}

/**
 * Each write keeps some sum at 0, whichever other writes have won. Each page checks the sums whose
 * parts it covers, at every consistency level.
 *
 * | sum | written by |
 * | --- | --- |
 * | `a`, the list and the map of one row | single statements |
 * | the static `s`, and `u` of the first row | batches |
 * | `v` of the nth row from the start, and of the nth from the end | batches, and deletes of both |
 * | `w` of the first and the last row | conditional batches |
 */
export function sums(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random } = scene
  const size = stage.tables.sumRows!
  const last = (size - 1) * GAP
  const partitions = 1 + random.below(2)
  const all = Array.from({ length: size }, (_, i) => i * GAP)
  const changed = all.slice(0, Math.min(PAIRS_MAX, size / 2))
  const filled = new Set<number>()

  function drawWrite(p: number): string {
    const [n, c] = [Number(scene.unique()), scene.pick(changed)]
    const set = (what: string, row: number) =>
      `UPDATE sums SET ${what} WHERE p = ${p} AND c = ${row}`
    const remove = (rows: string) => `DELETE FROM sums WHERE p = ${p} AND ${rows}`
    const around = `c >= ${c - random.below(GAP)} AND c <= ${c + random.below(GAP)}`
    const batch = (...texts: string[]) => `BEGIN BATCH ${texts.join('; ')} APPLY BATCH`
    if (random.chance(0.03)) return set(`a = ${n}, l = [], m = {0: ${-n}}`, c)
    if (random.chance(0.25))
      return batch(`${set(`w = ${n}`, 0)} IF w != -1`, set(`w = ${-n}`, last))
    if (c > 0 && random.chance(0.2)) return batch(remove(around), remove(`c = ${last - c}`))
    return scene.pick([
      set(`a = ${n}, m[0] = ${-n}`, c),
      set(`l = l + [${n}], m[${n + 1}] = ${-n}`, c),
      batch(`UPDATE sums SET s = ${n} WHERE p = ${p}`, set(`u = ${-n}`, 0)),
      batch(set(`v = ${n}`, c), set(`v = ${-n}`, last - c)),
    ])
  }

  /** No two writes have one timestamp: Cassandra would decide a tie for each column. */
  function drawTimestamp(): bigint {
    const ms = stage.wallMs + (random.chance(0.1) ? scene.pick([-DATED_MS, DATED_MS]) : 0)
    return BigInt(Math.floor(ms)) * 1_000n + BigInt(Number(scene.unique()) % 1_000)
  }

  async function read(client: CqlClient, p: number): Promise<void> {
    const level = random.chance(0.25) ? 'SERIAL' : stage.drawLevel()
    const key = `WHERE p = ${p}`
    if (random.chance(0.1)) {
      const call = await client.run(`SELECT sum(v) AS v, sum(w) AS w FROM sums ${key}`, { level })
      for (const row of call.rows as unknown as Row[]) {
        for (const column of ['v', 'w'] as const) checkSum(call, column, [row[column]])
      }
      return
    }
    const where = scene.pick([
      key,
      `${key} AND f = 1`,
      `${key} ORDER BY c DESC`,
      `${key} AND c = ${scene.pick(changed)}`,
      `${key} AND c IN (${changed.flatMap((c) => [c, last - c])})`,
      `${key} AND f = 1`,
      ...(level === 'SERIAL' ? [] : ['', 'WHERE f = 1', 'WHERE p IN (0, 1)']),
    ])
    const drawSize = () => scene.pick([1 + random.below(size), size, size + 1, 5_000])
    const limit = where.includes('f = 1') ? 2 * changed.length : drawSize()
    const text = `SELECT * FROM sums ${where} LIMIT ${limit} ALLOW FILTERING`
    check(await client.run(text, { level, pageSize: Math.max(drawSize(), Math.ceil(size / 12)) }))
  }

  function check(call: Call): void {
    let from = 0
    for (const count of call.pageSizes) {
      const page = call.rows.slice(from, from + count) as unknown as Row[]
      from += count
      for (let p = 0; p < partitions; p += 1) {
        checkPartition(
          call,
          page.filter((row) => row.p === p),
        )
      }
    }
  }

  function checkPartition(call: Call, rows: readonly Row[]): void {
    for (const { a, l, m, c, s, u } of rows) {
      checkSum(call, 'a', [a, ...(l ?? []), ...(m?.values() ?? [])])
      if (c === 0 || c === null) checkSum(call, 's', [s, u])
    }
    const places = rows.map(({ c }) => c ?? 0)
    const covers = (c: number) => Math.min(...places) <= c && Math.max(...places) >= last - c
    for (const first of changed.filter(covers)) {
      const pair = rows.filter(({ c }) => c === first || c === last - first)
      for (const column of ['v', 'w'] as const)
        checkSum(
          call,
          column,
          pair.map((row) => row[column]),
        )
    }
  }

  function checkSum(call: Call, column: keyof Row, parts: readonly (number | null)[]): void {
    stage.count('cql sumsChecked')
    if (parts.reduce((sum: number, part) => sum + (part ?? 0), 0) === 0) return
    const isSerial = column === 'w' && call.level === 'SERIAL'
    const rule = column === 'a' ? 'torn-row' : isSerial ? 'torn-serial' : 'torn-partition'
    scene.wrong(rule, `the sum of ${column} is [${parts}] in ${inWords(call)}`)
  }

  return {
    tables: {
      sums:
        '(p int, c int, s int STATIC, a int, l list<int>, m map<int, int>, f int, u int, v int, ' +
        'w int, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0',
    },
    async step(client) {
      const p = random.below(partitions)
      const write = (text: string) =>
        client.run(text, { level: stage.drawLevel(), timestamp: drawTimestamp() })
      if (!filled.has(p)) {
        // The filter matches the rows that change, and has to pass all others.
        const fill = (f: number, rows: number[]) =>
          `UPDATE sums SET f = ${f} WHERE p = ${p} AND c IN (${rows})`
        const outer = changed.flatMap((c) => [c, last - c])
        const call = await write(`BEGIN BATCH ${fill(0, all)}; ${fill(1, outer)} APPLY BATCH`)
        if (call.outcome === 'ok') filled.add(p)
      } else if (random.chance(0.4)) await read(client, p)
      else await write(drawWrite(p))
    },
    async look(client) {
      check(await client.readAll('SELECT * FROM sums'))
    },
    judge() {},
  }
}
