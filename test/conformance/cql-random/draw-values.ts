import {
  type BoundValue,
  type CqlType,
  checkValue,
  joinCollection,
  joinParts,
  joinVector,
  NATIVE,
  type NativeName,
  parseStatement,
  prepareTerm,
  schemaFromStatements,
  TermScope,
  type UserType,
} from '@cassiopeia/cql'
import type { KeyedRandom } from '@cassiopeia/env'

/** A value as a literal, and as a client binds it. */
export interface Drawn {
  readonly text: string
  readonly bytes: Buffer
}

/** Few values of each type, so that statements meet. No two of one type compare as equal. */
export const LITERALS: Readonly<Record<NativeName, readonly string[]>> = {
  int: ['0', '1', '2', '-1', '7', '2147483647', '-2147483648'],
  bigint: ['0', '1', '-5', '4294967296', '9223372036854775807', '-9223372036854775808'],
  counter: ['0', '1', '2', '-3', '100'],
  smallint: ['0', '1', '-1', '32767', '-32768'],
  tinyint: ['0', '1', '-1', '127', '-128'],
  varint: ['0', '1', '-129', '128', '123456789012345678901234567890', '-99999999999999999999'],
  float: ['0.0', '1.5', '-2.25', '1.0E10', '0.1', 'NaN', '-Infinity'],
  double: ['0.0', '1.5', '-2.25', '1.0E-7', '0.1', '12345678.9', 'Infinity'],
  decimal: ['0', '1.50', '-2.25', '1E+3', '0.001', '12345678901234567890.123'],
  text: ["'a'", "'A'", "'á'", "'a\u0301'", "'b'", "'ab'", "''", "'it''s'", "'é\"\\'", "'😀'"],
  ascii: ["'a'", "'B'", "'a b'", "''", "'12'"],
  blob: ['0x00', '0x01', '0x0000', '0x', '0xff', '0xff00'],
  boolean: ['true', 'false'],
  inet: ["'127.0.0.1'", "'127.0.0.2'", "'::1'", "'2001:db8::7'"],
  uuid: [
    '00000000-0000-4000-8000-000000000001',
    'ffffffff-0000-4000-8000-000000000001',
    'a0000000-0000-11e0-8000-000000000001',
    '10000000-0001-11e0-8000-000000000001',
  ],
  timeuuid: [
    'a0000000-0000-11e0-8000-000000000001',
    'a0000000-0000-11e0-8000-0000000000f1',
    '10000000-0001-11e0-8000-000000000001',
    '00000000-0000-11f0-bf00-000000000000',
  ],
  timestamp: [
    '0',
    '-1000',
    "'2020-01-01 10:00:00+0000'",
    "'2020-01-01T10:20:00.5Z'",
    '1600000000000',
  ],
  date: ["'1970-01-01'", "'1969-12-31'", "'2020-02-29'", "'2020-02-01'"],
  time: ["'00:00:00'", "'10:20:30.5'", "'10:50:00'", "'23:59:59.999999999'"],
  duration: ['1h', '2mo3d', '-5ms', 'P1Y'],
}

const NATIVES = (Object.keys(LITERALS) as NativeName[]).filter((name) => name !== 'counter')

export const NUMBERS: readonly string[] =
  'tinyint smallint int bigint varint float double decimal counter'.split(' ')

/** Stands for the keyspace, whose name differs from run to run. */
export const KEYSPACE = 'drawn'

const POINT: UserType = {
  kind: 'user',
  keyspace: KEYSPACE,
  name: 'point',
  fieldNames: ['x', 'y'],
  parts: [NATIVE.int, NATIVE.text],
  isFrozen: true,
}
const SHAPE: UserType = {
  ...POINT,
  name: 'shape',
  fieldNames: ['sizes', 'at', 'is_big'],
  parts: [{ kind: 'list', element: NATIVE.int, isFrozen: true }, POINT, NATIVE.boolean],
}

export const CREATE_TYPES: readonly string[] = [
  'CREATE TYPE point (x int, y text)',
  'CREATE TYPE shape (sizes frozen<list<int>>, at frozen<point>, is_big boolean)',
]

export function pick<Item>(random: KeyedRandom, items: readonly Item[]): Item {
  return items[random.below(items.length)] as Item
}

export function times<Item>(count: number, make: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => make(at))
}

/** @param use A 'key' has an order and is frozen; a 'part' is frozen; a 'column' is any type. */
export function drawType(random: KeyedRandom, use: 'key' | 'part' | 'column', depth = 0): CqlType {
  if (depth > 1 || random.chance(use === 'column' ? 0.5 : 0.8)) {
    const name = pick(random, random.chance(0.35) ? (['int', 'text'] as const) : NATIVES)
    return NATIVE[name === 'duration' && use === 'key' ? 'timestamp' : name]
  }
  const isFrozen = use !== 'column' || random.chance(0.2)
  const key = (): CqlType => drawType(random, 'key', depth + 1)
  const part = (): CqlType => drawType(random, use === 'key' ? 'key' : 'part', depth + 1)
  return pick<() => CqlType>(random, [
    () => ({ kind: 'list', element: part(), isFrozen }),
    () => ({ kind: 'set', element: key(), isFrozen }),
    () => ({ kind: 'map', key: key(), value: part(), isFrozen }),
    () => ({ kind: 'tuple', parts: times(1 + random.below(3), part) }),
    () => ({ kind: 'vector', element: key(), dimensions: 1 + random.below(3) }),
    () => ({ ...pick(random, [POINT, SHAPE]), isFrozen }),
  ])()
}

function serialized(type: CqlType, text: string): Buffer {
  const { statement } = parseStatement(`INSERT INTO t (c) VALUES (${text})`)
  if (statement.kind !== 'insert' || 'json' in statement.row) throw new Error(`no term: ${text}`)
  const receiver = { keyspace: KEYSPACE, table: 't', name: 'c', type }
  const term = prepareTerm(statement.row.values[0]!, receiver, new TermScope(NO_SCHEMA, []))
  return term({ values: [], wallMs: 0, source: undefined as never }) as Buffer
}

const NO_SCHEMA = schemaFromStatements([])
const NATIVE_VALUES = new Map(
  (Object.keys(LITERALS) as NativeName[]).map((name) => [
    name as string,
    LITERALS[name].map((text) => ({ text, bytes: serialized(NATIVE[name], text) })),
  ]),
)

/**
 * Literals of sets and maps are unsorted, and sets repeat items. Bound ones are sorted and
 * distinct, since Cassandra stores those within other values as they come.
 */
export function drawValue(random: KeyedRandom, type: CqlType): Drawn {
  const texts = (items: readonly (Drawn | null)[]): string[] =>
    items.map((item) => item?.text ?? 'null')
  if ('parts' in type) {
    const parts = type.parts.map((part) => (random.chance(0.12) ? null : drawValue(random, part)))
    const text =
      type.kind === 'tuple'
        ? `(${texts(parts).join(', ')})`
        : `{${texts(parts).map((part, at) => `${type.fieldNames[at]}: ${part}`)}}`
    return { text, bytes: joinParts(parts.map((part) => part?.bytes ?? null)) }
  }
  if (type.kind === 'vector') {
    const elements = times(type.dimensions, () => drawValue(random, type.element))
    const values = elements.map((element) => element.bytes)
    return { text: `[${texts(elements).join(', ')}]`, bytes: joinVector(type, values) }
  }
  if (!('isFrozen' in type)) return pick(random, NATIVE_VALUES.get(type.kind)!)
  const types = type.kind === 'map' ? [type.key, type.value] : [type.element]
  let items = times(random.below(4), () => types.map((each) => drawValue(random, each)))
  // Which value of a repeated key Cassandra keeps is a matter of chance.
  if (type.kind === 'map') {
    items = [...new Map(items.map((item) => [item[0]!.bytes.toString('hex'), item])).values()]
  }
  const list = items.map((item) => texts(item).join(': ')).join(', ')
  const bytes = checkValue(
    type,
    joinCollection(
      type,
      items.flat().map((item) => item.bytes),
    ),
  )
  return { text: type.kind === 'list' ? `[${list}]` : `{${list}}`, bytes }
}

/** Writes the terms of one statement, as literals or markers. Now and then a term is wrong. */
export class TermWriter {
  /** Whether an `IN` of the statement has one value twice in a row. */
  hasRepeatedItem = false
  private readonly bound: BoundValue[] = []

  constructor(
    readonly random: KeyedRandom,
    private readonly markerShare: number,
    private readonly mistakeShare: number,
  ) {}

  /** Whether the statement should have a mistake here. */
  slips(): boolean {
    return this.random.chance(this.mistakeShare)
  }

  usesMarker(): boolean {
    return this.random.chance(this.markerShare)
  }

  /** Returns a placeholder, so that the parts of a statement can be drawn in any order. */
  marker(value: BoundValue): string {
    return `§${this.bound.push(value) - 1}§`
  }

  term(value: Drawn): string {
    const { random } = this
    if (this.slips()) {
      if (random.chance(0.4)) return this.nothing()
      if (random.chance(0.3)) return this.marker(Buffer.alloc(0))
      return drawValue(random, drawType(random, 'part')).text
    }
    return this.usesMarker() ? this.marker(value.bytes) : value.text
  }

  of(type: CqlType): string {
    return this.term(drawValue(this.random, type))
  }

  int(value: number): string {
    const bytes = Buffer.alloc(4)
    bytes.writeInt32BE(value)
    return this.term({ text: `${value}`, bytes })
  }

  bigint(value: bigint): string {
    const bytes = Buffer.alloc(8)
    bytes.writeBigInt64BE(value)
    return this.term({ text: `${value}`, bytes })
  }

  /** Null, or a marker that is not set. */
  nothing(): string {
    return this.usesMarker() ? this.marker(pick(this.random, [null, undefined])) : 'null'
  }

  finish(draft: string): { text: string; values: BoundValue[] } {
    const values: BoundValue[] = []
    const text = draft.replace(/§(\d+)§/g, (_, at) => {
      values.push(this.bound[Number(at)])
      return this.random.chance(0.1) ? `:m${values.length}` : '?'
    })
    return { text, values }
  }
}
