import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  CqlError,
  CqlLevel,
  type CqlSession,
  type CqlType,
  serialize,
  toJson,
} from '@cassiopeia/cql'
import { codeNameOf, failureOf, withTables } from './cluster'

const ONE_NODE = { nodes: 1 } as const
const ROWS = 'CREATE TABLE t (k int, c int, v int, l list<int>, b blob, PRIMARY KEY (k, c))'
const COUNTERS = 'CREATE TABLE n (k int PRIMARY KEY, x counter)'

const int = (value: number) => serialize({ kind: 'int' }, value)

/** Returns the answer to a statement in the form of `modify-cases.txt`. */
async function answerTo(session: CqlSession, line: string): Promise<string> {
  const [text = '', json] = line.split(' ## ')
  let markers = ''
  try {
    const run = async () => {
      if (json === undefined) return session.query(text)
      const { variables, partitionKeyIndexes } = await session.prepare(text)
      markers = ` ## ${variables.map(({ name }) => name)} pk=${partitionKeyIndexes}`
      const bind = (value: unknown, type: CqlType) =>
        value === 'unset' ? undefined : serialize(type, value)
      const values = (JSON.parse(json) as unknown[]).map((each, i) =>
        bind(each, variables[i]!.type),
      )
      return session.execute(text, values)
    }
    const result = await run()
    if (result.kind !== 'rows') return `ok${markers}`
    const { columns } = result
    const rows = result.rows.map(
      (row) => ` [${row.map((each, i) => toJson(columns[i]!.type, each))}]`,
    )
    const compact = rows.join('').replaceAll(/(?<=[,:]) |"/g, '')
    return `${columns.map(({ name }) => name)}:${compact}${markers}`
  } catch (error) {
    if (error instanceof CqlError) return codeNameOf(error) + markers
    throw error
  }
}

test("writes: recorded statements: results, errors and markers are Cassandra's", async () => {
  const lines = readFileSync(join(__dirname, 'modify-cases.txt'), 'utf8')
    .split(/\r?\n/)
    .filter((line) => line !== '' && !line.startsWith('#'))
  await withTables(ONE_NODE, async ({ session }, cluster) => {
    const differences: string[] = []
    for (let at = 0; at < lines.length; at += 2) {
      const [statement, expected] = [lines[at]!, lines[at + 1]!.trim()]
      const answer = await cluster.run(answerTo(session, statement))
      if (answer !== expected) differences.push(`${statement}: ${answer} instead of ${expected}`)
    }
    expect(differences).toEqual([])
  })
})

test('writes: levels, frames of batches, expiries and limits', async () => {
  await withTables({ ...ONE_NODE, schema: [ROWS, COUNTERS] }, async (world, cluster) => {
    const refused: [string, object][] = [
      ['INSERT INTO t (k, c) VALUES (1, 1)', { level: CqlLevel.SERIAL }],
      ['INSERT INTO t (k, c) VALUES (1, 1) IF NOT EXISTS', { level: CqlLevel.SERIAL }],
      ['INSERT INTO t (k, c) VALUES (1, 1) IF NOT EXISTS', { serialLevel: CqlLevel.ONE }],
      ['UPDATE t SET l = l - [1] WHERE k = 1 AND c = 1', { level: CqlLevel.ANY }],
      ['UPDATE n SET x = x + 1 WHERE k = 1', { level: CqlLevel.ANY }],
      ['UPDATE n SET x = x + 1 WHERE k = 1', { level: CqlLevel.LOCAL_SERIAL }],
      ['SELECT * FROM t', { level: CqlLevel.SERIAL }],
    ]
    for (const [text, options] of refused) {
      expect([text, codeNameOf(await world.failure(text, [], options))]).toEqual([text, 'invalid'])
    }
    const many = Array.from({ length: 400 }, (_, i) => i)
    const copies = await world.failure('UPDATE t SET v = 1 WHERE k IN ? AND c IN ?', [many, many])
    expect(copies.message).toContain('Use several requests')

    const update = 'UPDATE t SET v = ?, l = l + [7] WHERE k = 2 AND c = ?'
    const items = [
      { text: update, values: [int(5), int(1)] },
      { text: update, values: [int(4), int(1)] },
      { text: 'INSERT INTO t (k, c, v) VALUES (2, 2, 6) USING TTL 3 ' },
    ]
    await cluster.run(world.session.batch('logged', items))
    const select = 'SELECT c, v, l FROM t WHERE k = 2'
    expect(await world.run(select)).toEqual([
      { c: 1, v: 5, l: [7, 7] },
      { c: 2, v: 6, l: null },
    ])
    await cluster.advance(4_000)
    expect(await world.run('INSERT INTO t (k, c) VALUES (2, 2) IF NOT EXISTS')).toEqual([
      { '[applied]': true },
    ])
    const withSelect = cluster.run(world.session.batch('logged', [{ text: select }]))
    expect(codeNameOf(await failureOf(withSelect))).toBe('invalid')

    // A deleted counter begins again at 0.
    await world.run('UPDATE n SET x = x + 5 WHERE k = 1')
    await world.run('DELETE FROM n WHERE k = 1')
    await world.run('UPDATE n SET x = x + 2 WHERE k = 1')
    expect(await world.run('SELECT x FROM n')).toEqual([{ x: 2n }])
  })
})

test("writes: a list's ends come from a clock that is ahead: no new item is lost", async () => {
  await withTables({ nodes: 2, schema: [ROWS] }, async (world, cluster) => {
    const [behind, ahead] = [world.newSession([0]), world.newSession([1])]
    const options = { level: CqlLevel.QUORUM }
    const run = (text: string, session = behind) => session.run(text, [], options)
    const set = (k: number, edits: string) => `UPDATE t SET ${edits} WHERE k = ${k} AND c = 0`
    const listOf = async (k: number) =>
      (await cluster.run(run(`SELECT l FROM t WHERE k = ${k}`)))[0]!.l as number[]
    cluster.skewClock(1, 200)

    for (const [k, condition] of ['IF v = null', ''].entries()) {
      await cluster.run(run(set(k, 'l = [0] + l, l = l + [1]'), ahead))
      const batch = [
        `${set(k, 'l = l - [9], l = l + [2, 3], l = [-2, -1] + l')} ${condition}`,
        set(k, 'l = l - [9], l = l + [4, 5], l = [-4, -3] + l'),
        set(k, 'l = l + [6], l = [-5] + l'),
      ]
      await cluster.run(run(`BEGIN BATCH ${batch.join(';')} APPLY BATCH`))
      expect(await listOf(k)).toEqual([-5, -4, -3, -2, -1, 0, 1, 2, 3, 4, 5, 6])
    }

    await cluster.run(run(set(2, 'l = l + [1]'), ahead))
    await cluster.run(Promise.all([2, 3, 4].map((i) => run(set(2, `l = l - [9], l = l + [${i}]`)))))
    expect((await listOf(2)).sort()).toEqual([1, 2, 3, 4])
  })
})
