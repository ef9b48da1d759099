/**
 * The matrix of absent values: each kind of null, unset or empty value, of each type, in each
 * position of a statement. In the templates, `$` is the absent value, `@` an ordinary value of the
 * type, `#` a partition key that no other case uses, and `~` the type.
 */
import { LITERALS } from './draw-values'
import { answerOf, type Step } from './run'
import type { Server } from './servers'

/** The statements of one position with one absent value. */
export interface Case {
  readonly position: string
  readonly absent: string
  readonly steps: readonly Step[]
}

/** Statements that need the same table, which they call `tab`. */
interface Family {
  readonly suits: (type: string) => boolean
  /** Here `$` is the empty value. The writes fail for a type that has none. */
  readonly setup: readonly string[]
  /** Stands before and after each of `writes`. */
  readonly around?: readonly [before: string, after: string]
  readonly writes?: readonly string[]
  readonly reads?: readonly string[]
}

/** By type: an ordinary value, and for a composite type one without elements. */
const SAMPLES: Readonly<Record<string, readonly string[]>> = {
  ...Object.fromEntries(Object.entries(LITERALS).map(([type, all]) => [type, [all[1]!]])),
  'frozen<list<int>>': ['[1]', '[]'],
  'frozen<set<text>>': ["{'a'}", '{}'],
  'frozen<map<int, int>>': ['{1: 1}', '{}'],
  'frozen<point>': ['{x: 1}', '{x: null}'],
  'tuple<int, text>': ["(1, 'a')", '(null, null)'],
  'vector<float, 2>': ['[1, 2]', '[]'],
  'list<int>': ['[1]', '[]'],
  'set<text>': ["{'a'}", '{}'],
  'map<int, int>': ['{1: 1}', '{}'],
  point: ['{x: 1}', '{x: null}'],
}

export const ABSENT_TYPES: readonly string[] = Object.keys(SAMPLES)

const isWhole = (type: string): boolean => !/^(list|set|map|point|counter)/.test(type)
const isKey = (type: string): boolean => isWhole(type) && type !== 'duration'
const isNumber = (type: string): boolean =>
  /^(float|double|decimal|(tiny|small|big|var)?int)$/.test(type)

/** Puts each of the parts, which `|` separates, in place of the `…`. */
function each(frame: string, parts: string): string[] {
  return parts.split('|').map((part) => frame.replace('…', () => part.trim()))
}

/** The rows 1, 2 and 3 have no value, an empty one, and an ordinary one. */
function onRows(frame: string, parts: string): string[] {
  return ['1', '2', '3'].flatMap((key) => each(frame.replace('#', key), parts))
}

const conditions = (parts: string): string[] =>
  onRows('UPDATE tab SET n = 1 WHERE k = # IF …', parts)
const selectors = (parts: string): string[] => onRows('SELECT … FROM tab WHERE k = #', parts)
const filters = (parts: string): string[] =>
  each('SELECT k FROM tab WHERE k IN (1, 2, 3) AND … ALLOW FILTERING', parts)
const updates = (parts: string): string[] => each('UPDATE tab SET … WHERE k = #', parts)
const jsonRows = (parts: string): string[] => each(`INSERT INTO tab JSON '{"k": #, …}'`, parts)

const READ_ROW = 'SELECT * FROM tab WHERE k = #'
const ONE_COLUMN = [
  'CREATE TABLE tab (k int PRIMARY KEY, n int, v ~)',
  ...each('INSERT INTO tab (k, n, v) VALUES (…)', '1, 1, null | 2, 1, null | 2, 1, $ | 3, 1, @'),
]
const AROUND_COLUMN = ['INSERT INTO tab (k, v) VALUES (#, @)', READ_ROW] as const

/** `?[$]`, `?{$:$}` and `?($)` bind a whole list, map or tuple that has the absent value inside. */
const FAMILIES: readonly Family[] = [
  {
    suits: (type) => type !== 'counter',
    setup: ONE_COLUMN,
    around: AROUND_COLUMN,
    writes: [
      'INSERT INTO tab (k, v) VALUES (#, $)',
      'UPDATE tab SET v = v + $ WHERE k = # IF n = null',
      ...updates(`v = (~) $ | v = from_json($) | v = from_json('null') | v = from_json('""')`),
      ...jsonRows('"v": null | "v": "" | "v": "null" | "v": [] | "v": {} | "v": "0x" | "n": 1'),
      ...each(`INSERT INTO tab JSON '{"k": #…}' DEFAULT UNSET`, '| , "v": null'),
    ],
    reads: [
      ...conditions('v = $ | v != $ | v >= $ | v < @ | v IN ($, @) | v IN ?[$]'),
      'UPDATE tab SET n = 1 WHERE k = 1 IF v IN $',
      ...filters('v = $ | v > $ | v < @ | v IN ($, @) | v IN (@, $) | v IN ?[$] | v IN $'),
      ...selectors(
        'JSON v | toJson(v) | CAST(v AS text) | ttl(v), writetime(v) | (v, n) | [v] | {n: v}',
      ),
      ...each('SELECT … FROM tab WHERE k = 1', '(~) $ | toJson((~) $)'),
      ...each(
        'SELECT … FROM tab WHERE k IN (1, 2, 3)',
        'count(v) | min(v) | max(v) | sum(v) | avg(v)',
      ),
    ],
  },
  {
    suits: (type) => type in LITERALS && type !== 'counter',
    setup: ONE_COLUMN,
    around: AROUND_COLUMN,
    writes: updates('v = blob_as_~($) | v = blob_as_~(~_as_blob($)) | v = (~) $ + @'),
    reads: selectors('~_as_blob(v) | v + v'),
  },
  {
    suits: isNumber,
    setup: ONE_COLUMN,
    reads: selectors(
      '-v | n / v | v * n | abs(v) | round(v) | CAST(v AS decimal) | CAST(v AS int)',
    ),
  },
  {
    suits: (type) => /^(time|date)/.test(type),
    setup: ONE_COLUMN,
    reads: selectors(`to_date(v) | to_timestamp(v) | to_unix_timestamp(v) | min_timeuuid(v) | v + 1d
      | v - (duration) $ | floor(v, $) | floor(v, 1d) | floor(v, 1d, $) | CAST(v AS date)`),
  },
  {
    suits: (type) => !(type in LITERALS),
    setup: ONE_COLUMN,
    around: AROUND_COLUMN,
    writes: updates('v = v + $ | v = v - $ | v = $ + v'),
    reads: selectors(
      'collection_count(v) | collection_sum(v) | map_keys(v) | v.x | similarity_cosine(v, $)',
    ),
  },
  {
    suits: isWhole,
    setup: [
      'CREATE TYPE tab_type (a ~, b int)',
      `CREATE TABLE tab (k int PRIMARY KEY, n int, l list<~>, f frozen<list<~>>, t tuple<~, int>,
        u tab_type, g frozen<tab_type>, w vector<~, 1>)`,
      'INSERT INTO tab (k, n, t, u, g) VALUES (1, 1, (null, 1), {b: 1}, {b: 1})',
      'INSERT INTO tab (k, n, l) VALUES (2, 1, [@])',
      'UPDATE tab SET l[0] = $, t = ?($), u = ?($), g = ?($) WHERE k = 2',
      'INSERT INTO tab (k, n, l, f, t, u, g) VALUES (3, 1, [@], [@], (@, 1), {a: @}, {a: @})',
    ],
    around: ['UPDATE tab SET l = [@], u = {a: @} WHERE k = #', READ_ROW],
    writes: [
      ...updates(`l = [$] | l = ?[$] | l = l - ?[$] | l[0] = $ | f = ?[$] | t = ($, 1) | t = ?($)
        | u = {a: $} | u = ?($) | u.a = $ | g = {a: $} | w = [$]`),
      ...jsonRows(`"l": [null] | "l": [""] | "t": [null, 1] | "t": ["", 1] | "u": {"a": null}
        | "g": {"a": ""} | "w": [null] | "w": [""]`),
    ],
    reads: [
      ...conditions(`l[0] = $ | l[0] IN ?[$] | l CONTAINS $ | l = ?[$] | u.a = $ | g.a IN ?[$]
        | u = {a: $} | t = ($, 1)`),
      ...filters('l CONTAINS $ | f = ?[$] | t = ($, 1) | g = {a: $}'),
      ...selectors('JSON l | JSON t, u | u.a, g.a | collection_min(l) | collection_avg(l)'),
    ],
  },
  {
    suits: isKey,
    setup: [
      'CREATE TABLE tab (k int PRIMARY KEY, n int, s set<~>, m map<~, ~>)',
      ...each(
        'INSERT INTO tab (k, n, s, m) VALUES (…)',
        '1, 1, {}, {} | 2, 1, {}, {} | 2, 1, ?[$], ?{$:$} | 3, 1, {@}, {@: @}',
      ),
    ],
    around: ['UPDATE tab SET s = {@}, m = {@: @} WHERE k = #', READ_ROW],
    writes: [
      ...updates('s = s + ?[$] | s = s - ?[$] | m = ?{$:$} | m = {@: $} | m[$] = @ | m[@] = $'),
      ...each('DELETE … FROM tab WHERE k = #', 's[$] | m[$]'),
      ...jsonRows('"s": [null] | "m": {"": ""} | "m": {"": null}'),
    ],
    reads: [
      ...conditions('m[$] = null | m[@] != $ | m CONTAINS KEY $'),
      ...filters('s CONTAINS $ | m CONTAINS KEY $ | m[$] = $'),
      ...selectors('m[$] | s[$..] | s[..$] | JSON m'),
    ],
  },
  {
    suits: isKey,
    setup: ['CREATE TABLE tab (k ~ PRIMARY KEY, n int)', 'INSERT INTO tab (k) VALUES (@)'],
    reads: [
      ...each(
        'SELECT k FROM tab WHERE …',
        `k = $ | k IN ($, @) | k IN ?[$] | k IN $ | token(k) > token($)
        | k > $ ALLOW FILTERING`,
      ),
      ...each('INSERT INTO tab …', `(k) VALUES ($) | JSON '{"k": ""}' | JSON '{"k": null}'`),
      'DELETE FROM tab WHERE k = $',
      'UPDATE tab SET n = 1 WHERE k = $ IF n = 2',
    ],
  },
  {
    suits: isKey,
    setup: ['CREATE TABLE tab (k int, p ~, PRIMARY KEY ((k, p)))'],
    reads: [
      'INSERT INTO tab (k, p) VALUES (1, $)',
      'SELECT p, token(k, p) FROM tab WHERE k = 1 AND p = $',
    ],
  },
  ...['ASC', 'DESC'].map(
    (order): Family => ({
      suits: isKey,
      setup: [
        `CREATE TABLE tab (k int, c ~, d int, PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (c ${order}, d ASC)`,
        ...each('INSERT INTO tab (k, c, d) VALUES (1, …, 1)', '$ | @'),
      ],
      around: ['INSERT INTO tab (k, c, d) VALUES (#, @, 1)', READ_ROW],
      writes: [
        'INSERT INTO tab (k, c, d) VALUES (#, $, 1)',
        ...each('DELETE FROM tab WHERE k = # AND …', 'c = $ | c > $'),
      ],
      reads: each(
        'SELECT c FROM tab WHERE k = 1 AND …',
        `c = $ | c > $ | c <= $ | c < @ | c IN ($, @) | c IN ?[$]
      | (c, d) = ($, 1) | (c, d) > ($, 0) | (c) >= ?($) | (c, d) IN (($, 1), (@, 1))`,
      ),
    }),
  ),
  {
    suits: (type) => type === 'counter',
    setup: [
      'CREATE TABLE tab (k int PRIMARY KEY, v counter)',
      'UPDATE tab SET v = v + 1 WHERE k = 1',
    ],
    around: ['UPDATE tab SET v = v + 1 WHERE k = #', READ_ROW],
    writes: updates('v = v + $ | v = v - $'),
    reads: filters('v = $ | v > $'),
  },
  {
    // These positions have types of their own.
    suits: (type) => type === 'int',
    setup: [
      `CREATE TABLE tab (k int, c int, v int, s int STATIC, l list<int>, PRIMARY KEY (k, c))
        WITH default_time_to_live = 100900`,
      ...each('INSERT INTO tab (k, c) VALUES (1, …)', '1 | 2'),
    ],
    around: [
      'INSERT INTO tab (k, c, v, s, l) VALUES (#, 1, 1, 1, [1]) USING TTL 5900',
      'SELECT v, s, l, ttl(v) / 1000, writetime(v) FROM tab WHERE k = #',
    ],
    writes: [
      ...each(
        'UPDATE tab … WHERE k = # AND c = 1',
        'USING TTL $ SET v = 2 | USING TIMESTAMP $ SET v = 2 | SET l[$] = 2',
      ),
      ...each('DELETE … WHERE k = # AND c = 1', 'FROM tab USING TIMESTAMP $ | l[$] FROM tab'),
      ...each('INSERT INTO tab …', 'JSON $ | (k, s) VALUES (#, $) | (k, c, s) VALUES (#, $, 2)'),
      ...each(
        'UPDATE tab SET s = 2, l = [] WHERE k = # AND c …',
        '= 1 IF l[$] = 1 | = 1 IF s != $ | IN $',
      ),
      'BEGIN BATCH USING TIMESTAMP $ UPDATE tab SET v = 2 WHERE k = # AND c = 1 APPLY BATCH',
    ],
    reads: [
      ...each(
        'SELECT c FROM tab WHERE k = 1 …',
        `LIMIT $ | PER PARTITION LIMIT $ | AND c IN $ | AND (c) = $
        | AND (c) > $ | AND (c) IN $ | AND (c) IN ($) | AND (c) IN ?[$]`,
      ),
      ...each('SELECT c FROM tab WHERE token(k) … $', '= | > | <='),
    ],
  },
]

/** An absent value: a literal, or what is bound to a marker. */
type Absent = { readonly literal: string } | { readonly bound: string | null }

function absentValues(type: string, position: string): [string, Absent][] {
  const inside: [string, Absent][] = [
    ['bound null', { bound: null }],
    ['bound empty', { bound: '' }],
  ]
  if (!position.includes('$')) return [['none', { literal: '' }]]
  if (position.includes('?')) return inside
  const empty = SAMPLES[type]![1] ?? (type === 'blob' ? '0x' : "''")
  const hasLiteral = empty !== "''" || /^(ascii|text|inet|timestamp|date|time)$/.test(type)
  const literals = hasLiteral ? ['null', empty] : ['null']
  return [
    ...inside,
    ['unset', { bound: 'unset' }],
    ...literals.map((literal): [string, Absent] => [literal, { literal }]),
  ]
}

/** Serializes `$`, or one of the forms that bind it inside a whole value. */
function boundAs(form: string, bound: string | null): string | null {
  if (form === '$') return bound
  const item = bound === null ? 'ffffffff' : '00000000'
  return form === '?($)' ? item : `00000001${form === '?[$]' ? item : item + item}`
}

export function absentCases(type: string): Case[] {
  let [key, timestamp] = [3, 0]
  return FAMILIES.flatMap(({ suits, setup, around, writes = [], reads = [] }, family) => {
    if (!suits(type)) return []
    const stepOf = (template: string, absent: Absent): Step => {
      const values: (string | null)[] = []
      const text = template
        .replace(/\?[[({][$:]+.|\$/g, (form) => {
          if ('literal' in absent) return absent.literal
          values.push(boundAs(form, absent.bound))
          return '?'
        })
        .replace(/\btab/g, `t${ABSENT_TYPES.indexOf(type)}_${family}`)
        .replaceAll('@', SAMPLES[type]![0]!)
        .replaceAll('#', String(key))
        .replaceAll('~', type)
      const kind = text.startsWith('CREATE')
        ? 'define'
        : text.startsWith('SELECT')
          ? 'select'
          : 'write'
      return { text, kind, values, timestamp: ++timestamp }
    }
    const casesOf = (position: string, templates: readonly string[]): Case[] =>
      absentValues(type, position).map(([absent, value]) => {
        key += 1
        return { position, absent, steps: templates.map((template) => stepOf(template, value)) }
      })
    return [
      ...setup.map((position) => ({
        position,
        absent: 'setup',
        steps: [stepOf(position, { bound: '' })],
      })),
      ...reads.flatMap((position) => casesOf(position, [position])),
      ...writes.flatMap((position) => casesOf(position, [around![0], position, around![1]])),
    ]
  })
}

/** Returns the rows of a case's last statement, or else its first error as `!CODE MESSAGE`. */
export async function outcomeOf(server: Server, { steps }: Case): Promise<string> {
  let rows = ''
  for (const step of steps) {
    const { error, message, pages = [] } = await answerOf(server, step)
    if (error !== undefined) return `!${error} ${message}`
    rows = pages
      .flat()
      .map((row) => `(${row})`)
      .join('')
  }
  return rows
}
