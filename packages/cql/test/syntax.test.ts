import { deepStrictEqual } from 'node:assert'
import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../test/seed'
import { CqlError, CqlErrorCode } from '../src/common/errors'
import { MARKERS_MAX, STATEMENT_LENGTH_MAX, STATEMENT_TOKENS_MAX } from '../src/common/limits'
import { parseStatement, StatementSplitter, splitStatements } from '../src/syntax'
import { RandomSyntax } from './random-syntax'
import { recordedLines } from './recorded/lines'

const GRAMMAR = recordedLines('grammar.txt')

function errorOf(text: string): CqlError | undefined {
  try {
    parseStatement(text)
    return undefined
  } catch (error) {
    if (error instanceof CqlError) return error
    throw new Error(`${JSON.stringify(text.slice(0, 500))} has thrown ${error}`)
  }
}

describe('CQL syntax', () => {
  test('syntax: recorded statements: those that Cassandra refuses are refused', () => {
    const wrong = GRAMMAR.filter(
      (line) =>
        errorOf(line.slice(2))?.code !== (line[0] === '-' ? CqlErrorCode.syntax : undefined),
    )
    expect(GRAMMAR.length).toBeGreaterThan(200)
    expect(wrong).toEqual([])
  })

  testSeeds('syntax: random trees: their texts are parsed into the same trees', 4, async (seed) => {
    const syntax = new RandomSyntax(new KeyedRandom(seed, 'trees'))
    for (let i = 0; i < 150; i++) {
      const { text, ...expected } = syntax.statement()
      deepStrictEqual({ text, ...parseStatement(text) }, { text, ...expected })
    }
  })

  testSeeds('syntax: damaged statements: only a CqlError is thrown', 2, async (seed) => {
    const random = new KeyedRandom(seed, 'damage')
    const syntax = new RandomSyntax(random)
    let refused = 0
    for (let i = 0; i < 1000; i++) {
      const text = i % 4 === 0 ? syntax.statement().text : syntax.pick(GRAMMAR).slice(2)
      const other = syntax.pick(GRAMMAR)
      const [at, from] = [random.below(text.length), random.below(other.length)]
      const piece = random.chance(0.1) ? '\ud83d' : other.slice(from, from + random.below(12))
      if (errorOf(text.slice(0, at) + piece + text.slice(at + random.below(8)))) refused++
    }
    expect(refused).toBeGreaterThan(500)
  })

  const one = { kind: 'constant', form: 'integer', text: '1' }
  test.each<[string, object]>([
    ['SELECT count(1) FROM t', { selection: [{ selector: { kind: 'countRows' } }] }],
    ['SELECT json FROM t', { isJson: false, selection: [{ selector: { name: 'json' } }] }],
    ['SELECT m[1..1] FROM t', { selection: [{ selector: { from: one, to: one } }] }],
    ['SELECT ttl(u.x) FROM t', { selection: [{ selector: { kind: 'ttl', of: { name: 'x' } } }] }],
    ["SELECT * FROM t WHERE m = {('a'): 1}", { where: [{ value: { kind: 'map' } }] }],
    [
      'SELECT * FROM t WHERE (a, b) IN ? AND token(k) > 1',
      { where: [{ kind: 'tuple', columns: ['a', 'b'], values: { index: 0 } }, { kind: 'token' }] },
    ],
    [
      'UPDATE t USING TTL 1 SET c = c -1 WHERE k = 1 IF u.x = 1',
      {
        using: { ttl: one },
        assignments: [{ operation: 'add', value: { text: '-1' } }],
        conditions: [{ column: 'u', field: 'x', operator: '=', value: one }],
      },
    ],
    ['INSERT INTO t JSON ? DEFAULT UNSET', { row: { json: { index: 0 }, omitted: 'unset' } }],
    [
      'BEGIN COUNTER BATCH USING TIMESTAMP ? DELETE m[?] FROM t WHERE k = 1 APPLY BATCH',
      { type: 'counter', statements: [{ kind: 'delete', columns: [{ key: { index: 1 } }] }] },
    ],
    [
      "CREATE TABLE t (s int STATIC, PRIMARY KEY ((a, b), c)) WITH x = {'y': 1} AND " +
        'CLUSTERING ORDER BY (c DESC)',
      {
        columns: [{ name: 's', isStatic: true }],
        primaryKeys: [{ partitionKey: ['a', 'b'], clustering: ['c'] }],
        clusteringOrder: [{ column: 'c', isDescending: true }],
        properties: [['x', [['y', '1']]]],
      },
    ],
    [
      'ALTER TABLE t DROP IF EXISTS (a, b) USING TIMESTAMP 5',
      { isOptional: false, alteration: { isOptional: true, columns: ['a', 'b'], timestamp: '5' } },
    ],
    [
      "CREATE INDEX ON k.t (KEYS(m)) USING 'sai'",
      { name: undefined, targets: [{ column: 'm', part: 'keys' }], className: 'sai' },
    ],
    ['DESC ONLY KEYSPACE k', { subject: 'onlyKeyspace', name: { name: 'k' } }],
    ['DESC k.t WITH INTERNALS', { subject: 'any', name: { keyspace: 'k' }, withInternals: true }],
  ])('syntax: %s: its tree', (text, tree) => {
    expect(parseStatement(text).statement).toMatchObject(tree)
  })

  test.each([
    ['SELECT a\n  FORM t', "line 2:2 mismatched input 'FORM' expecting FROM"],
    ['SELECT * FROM', "line 1:13 mismatched input '<EOF>' expecting the name of a table"],
    ['CREATE TABLE t (order int)', 'as a name, this word needs quotes: "order"'],
    ['DELETE FROM t WHERE k = "x"', 'a string needs single quotes'],
    ["USE 'k", "line 1:4 this string has no closing '"],
  ])('syntax: %j: the error says where and what', (text, message) => {
    expect(errorOf(text)?.message).toContain(message)
  })

  test.each([
    ['CREATE OR REPLACE FUNCTION f()', 'user-defined functions'],
    ['DROP AGGREGATE IF EXISTS a', 'user-defined aggregates'],
    ["CREATE TRIGGER x ON t USING 'C'", 'triggers'],
    ["ALTER ROLE r WITH HASHED PASSWORD = 'x'", 'HASHED PASSWORD'],
    ["CREATE ROLE r WITH ACCESS TO DATACENTERS {'a'}", 'DATACENTERS'],
    ["CREATE ROLE r WITH ACCESS FROM CIDRS {'a'}", 'CIDRS'],
    ["ADD IDENTITY 'i' TO ROLE 'r'", 'IDENTITY'],
    ['GRANT SELECT, AUTHORIZE ON k.t TO r', 'AUTHORIZE'],
    ['GRANT EXECUTE ON FUNCTION k.f(int) TO r', 'functions'],
    ["REVOKE ALL ON MBEAN 'b' FROM r", 'MBeans'],
    ["SELECT * FROM t WHERE a LIKE 'x%'", 'LIKE'],
    ['SELECT * FROM t WHERE a IS NOT NULL', 'IS NOT NULL'],
    ["SELECT * FROM t WHERE expr(i, 'x')", 'expr'],
    ['ALTER TABLE t ALTER a DROP MASKED', 'MASKED'],
    ['ALTER TABLE t ADD a int MASKED WITH DEFAULT', 'MASKED'],
    ["ALTER TABLE t ADD a 'org.example.Type'", 'custom types'],
  ])('syntax: %s: refused by name', (text, name) => {
    expect(errorOf(text)?.code).toBe(CqlErrorCode.invalid)
    expect(errorOf(text)?.message).toMatch(new RegExp(`^Cassiopeia does not support .*${name}`))
  })

  test.each<[string, (n: number) => string]>([
    ['lists', (n) => `SELECT ${'['.repeat(n)}${']'.repeat(n)} FROM t`],
    ['sums', (n) => `SELECT 1${' + 1'.repeat(n)} FROM t`],
    ['negations', (n) => `SELECT ${'- '.repeat(n)}a FROM t`],
    ['hints', (n) => `SELECT ${'(int)'.repeat(n)}1 FROM t`],
    ['fields', (n) => `SELECT a${'.b'.repeat(n)} FROM t`],
    ['relations', (n) => `DELETE FROM t WHERE ${'('.repeat(n)}a = 1${')'.repeat(n)}`],
    ['types', (n) => `ALTER TYPE u ADD a ${'list<'.repeat(n)}int${'>'.repeat(n)}`],
  ])('syntax: nested %s: accepted up to the limit', (_, text) => {
    expect(errorOf(text(100))).toBeUndefined()
    expect(errorOf(text(101))?.message).toMatch(/100 levels/)
    expect(errorOf(text(10_000))?.message).toMatch(/100 levels/)
  })

  test('syntax: chains of operators: nested ones add up, neighbours do not', () => {
    const links = ' + 1'.repeat(60)
    expect(errorOf(`SELECT (1${links})${links} FROM t`)?.message).toMatch(/100 levels/)
    expect(errorOf(`SELECT [1${links}, 1${links}], 1${links} FROM t`)).toBeUndefined()
  })

  test('syntax: large statements: refused beyond the limits', () => {
    const markers = (n: number): string => `DELETE FROM t WHERE k IN (?${',?'.repeat(n - 1)})`
    expect(parseStatement(markers(MARKERS_MAX)).markers).toHaveLength(MARKERS_MAX)
    expect(errorOf(markers(MARKERS_MAX + 1))?.message).toMatch(/Too many markers/)
    expect(errorOf(';'.repeat(STATEMENT_TOKENS_MAX + 1))?.message).toMatch(/Split it/)
    expect(errorOf(' '.repeat(STATEMENT_LENGTH_MAX + 1))?.message).toMatch(/the limit is/)
  })

  test('syntax: the texts of a batch: they share the limit on tokens', () => {
    const tally = { tokens: STATEMENT_TOKENS_MAX - 3 }
    parseStatement('USE a', tally)
    expect(() => parseStatement('USE b', tally)).toThrow('Split it')
  })

  test('syntax: characters from a document: the error tells them from the right ones', () => {
    expect(errorOf('USE\u00a0a')?.message).toMatch(/U\+00A0.*invisible/)
    expect(errorOf('SELECT a FROM t WHERE a = ‘b’')?.message).toMatch(/U\+2018.*straight single/)
  })

  test('scripts: a batch, comments and an unfinished end: statements with their lines', () => {
    const batch = "begin batch\n  DELETE FROM t WHERE k = 'apply batch;';\nAPPLY /* ; */ BATCH"
    expect(splitStatements(`-- a;\n;USE "a;";\n${batch};\n/*\n*/ USE b`)).toEqual([
      { text: 'USE "a;"', line: 2 },
      { text: batch, line: 3 },
      { text: 'USE b', line: 7 },
    ])
    expect(splitStatements('/* open; USE b;')).toEqual([{ text: '/*', line: 1 }])
  })

  testSeeds('scripts: in random pieces: the same statements', 5, async (seed) => {
    const random = new KeyedRandom(seed, 'scripts')
    const syntax = new RandomSyntax(random)
    let script = ''
    const expected = Array.from({ length: 15 }, () => {
      const statement = { text: syntax.statement().text, line: script.split('\n').length }
      script += `${statement.text};${syntax.pick(['', '\n', '/**;**/', '--;\n'])}`
      return statement
    })
    const splitter = new StatementSplitter()
    const found = []
    for (let at = 0, size = 0; at < script.length; at += size) {
      size = random.below(6)
      found.push(...splitter.push(script.slice(at, at + size)))
    }
    expect(splitter.isOpen).toBe(false)
    expect([...found, ...splitter.end()]).toEqual(expected)
  })
})
