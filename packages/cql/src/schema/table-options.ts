/**
 * The options of a table. Only `default_time_to_live` and `gc_grace_seconds` have an effect. The
 * others are checked as in Cassandra, stored, and printed back.
 */
// biome-ignore lint/style/noRestrictedImports: the comparison reaches nothing outside.
import { isDeepStrictEqual } from 'node:util'
import { unsupported } from '../common/errors'
import { quoteString } from '../syntax'
import {
  booleanProperty,
  mapProperty,
  type PropertyValue,
  parseDecimal,
  parseInteger,
  textProperty,
} from './properties'
import { configError, optionSyntaxError } from './refusals'
import {
  completeCompaction,
  completeCompression,
  parseCaching,
  parseCompaction,
  parseCompression,
  parseRetryPolicy,
} from './storage-options'
import type { OptionMap, StoredOptions } from './stored'

type OptionValue = string | OptionMap

interface Option {
  readonly form: 'text' | 'boolean' | 'int' | 'double' | 'map'
  readonly default: OptionValue
  /** Returns the stored form of a value. */
  parse(name: string, value: PropertyValue): OptionValue
  /** Adds to a stored map what is left out to save space. */
  complete?(stored: OptionMap): OptionMap
}

/** Twenty years, as in Cassandra. */
const TTL_SECONDS_MAX = 630_720_000

/** In the order of `DESCRIBE`. */
const OPTIONS: Readonly<Record<string, Option>> = {
  additional_write_policy: textOption('99p', parseRetryPolicy),
  allow_auto_snapshot: booleanOption(true),
  bloom_filter_fp_chance: chanceOption(0.01, 6.71e-5),
  caching: mapOption(parseCaching(new Map([['keys', 'ALL']])), parseCaching),
  cdc: {
    ...booleanOption(false),
    parse(name, value) {
      if (booleanProperty(name, value)) throw unsupported('change data capture (cdc = true)')
      return 'false'
    },
  },
  comment: textOption('', (_, text) => text),
  compaction: {
    ...mapOption([['class', 'SizeTieredCompactionStrategy']], parseCompaction),
    complete: completeCompaction,
  },
  compression: {
    ...mapOption([['class', 'LZ4Compressor']], parseCompression),
    complete: completeCompression,
  },
  memtable: textOption('default', (name, text) => oneOf(name, text, 'default', 'skiplist', 'trie')),
  crc_check_chance: chanceOption(1, 0),
  default_time_to_live: integerOption(0, 0, TTL_SECONDS_MAX),
  // Cassandra accepts this option in statements, and keeps nothing of it.
  extensions: { form: 'map', default: [], parse: () => [] },
  gc_grace_seconds: integerOption(864_000, 0),
  incremental_backups: booleanOption(true),
  max_index_interval: integerOption(2048, 1),
  memtable_flush_period_in_ms: integerOption(0, 0),
  min_index_interval: integerOption(128, 1),
  read_repair: textOption('BLOCKING', (name, text) =>
    oneOf(name, text.toUpperCase(), 'BLOCKING', 'NONE'),
  ),
  speculative_retry: textOption('99p', parseRetryPolicy),
}

export const TABLE_OPTION_NAMES: readonly string[] = Object.freeze(Object.keys(OPTIONS))

/** Returns the options with the given values. Names that are no options of tables are skipped. */
export function withOptions(
  before: StoredOptions,
  given: ReadonlyMap<string, PropertyValue>,
): StoredOptions {
  const after = Object.entries(OPTIONS).flatMap(([name, option]) => {
    const written = given.get(name) ?? formerValue(given, name)
    const value = written === undefined ? storedValue(before, name) : option.parse(name, written)
    return isDeepStrictEqual(value, option.default) ? [] : [[name, value] as const]
  })
  const [min, max] = [optionOf(after, 'min_index_interval'), optionOf(after, 'max_index_interval')]
  if (Number(max) < Number(min)) {
    throw configError(`max_index_interval must be greater than or equal to min_index_interval`)
  }
  return after
}

/** Before Cassandra 5.0, `crc_check_chance` could also stand inside `compression`. */
function formerValue(given: ReadonlyMap<string, PropertyValue>, name: string): string | undefined {
  if (name !== 'crc_check_chance') return undefined
  return mapProperty('compression', given.get('compression') ?? []).get(name)
}

/** The options of a new table. The default of the Bloom filters depends on the compaction. */
export function newOptions(given: ReadonlyMap<string, PropertyValue>): StoredOptions {
  const options = withOptions([], given)
  const strategy = new Map(storedValue(options, 'compaction') as OptionMap).get('class')
  if (strategy !== 'LeveledCompactionStrategy' || given.has('bloom_filter_fp_chance')) {
    return options
  }
  return withOptions(options, new Map([['bloom_filter_fp_chance', '0.1']]))
}

/** The value of an option, as `system_schema.tables` has it. */
export function optionOf(
  options: StoredOptions,
  name: string,
): string | number | boolean | Map<string, string> {
  const { form, complete } = OPTIONS[name]!
  const value = storedValue(options, name)
  if (typeof value !== 'string') return new Map(complete?.(value) ?? value)
  return form === 'text' ? value : form === 'boolean' ? value === 'true' : Number(value)
}

/** All options in the form `name = value`, as `DESCRIBE` prints them. */
export function optionTexts(options: StoredOptions): string[] {
  return TABLE_OPTION_NAMES.map((name) => {
    const value = optionOf(options, name)
    if (value instanceof Map) return `${name} = ${mapText(value)}`
    if (typeof value === 'string') return `${name} = ${quoteString(value)}`
    return `${name} = ${OPTIONS[name]!.form === 'double' ? chanceText(Number(value)) : value}`
  })
}

export function mapText(entries: Iterable<readonly [string, string]>): string {
  const texts = [...entries].map(([key, value]) => `${quoteString(key)}: ${quoteString(value)}`)
  return `{${texts.join(', ')}}`
}

/** Prints a number from 0 to 1 as Java does. */
function chanceText(value: number): string {
  if (Number.isInteger(value)) return value.toFixed(1)
  if (value >= 0.001) return String(value)
  const [digits, exponent] = value.toExponential().split('e') as [string, string]
  return `${digits.includes('.') ? digits : `${digits}.0`}E${exponent}`
}

function storedValue(options: StoredOptions, name: string): OptionValue {
  return options.find(([each]) => each === name)?.[1] ?? OPTIONS[name]!.default
}

function textOption(initial: string, parse: (name: string, text: string) => string): Option {
  return {
    form: 'text',
    default: initial,
    parse: (name, value) => parse(name, textProperty(name, value)),
  }
}

function mapOption(initial: OptionMap, parse: (given: Map<string, string>) => OptionMap): Option {
  return { form: 'map', default: initial, parse: (name, value) => parse(mapProperty(name, value)) }
}

function booleanOption(initial: boolean): Option {
  return {
    form: 'boolean',
    default: String(initial),
    parse: (name, value) => String(booleanProperty(name, value)),
  }
}

function integerOption(initial: number, min: number, max = 2 ** 31 - 1): Option {
  const parse = (name: string, text: string) => inRange(name, text, parseInteger(text), min, max)
  return { ...textOption(String(initial), parse), form: 'int' }
}

function chanceOption(initial: number, min: number): Option {
  const parse = (name: string, text: string) => inRange(name, text, parseDecimal(text), min, 1)
  return { ...textOption(String(initial), parse), form: 'double' }
}

function inRange(name: string, text: string, value: number, min: number, max: number): string {
  if (Number.isNaN(value)) throw optionSyntaxError(`Invalid numeric value ${text} for '${name}'`)
  if (value >= min && value <= max) return String(value)
  const bound = value < min ? `greater than or equal to ${min}` : `less than or equal to ${max}`
  throw configError(`${name} must be ${bound} (got ${text})`)
}

function oneOf(name: string, text: string, ...known: string[]): string {
  if (known.includes(text)) return text
  throw configError(`Invalid value ${text} for option '${name}'. Use one of ${known.join(', ')}.`)
}

/** The shortest grace period. It covers the deadline of a write and the differences of clocks. */
export const GRACE_MS_MIN = 60_000

/**
 * Returns how late a logged batch can be finished without holding back the sweep: half of the grace
 * period. After that period the sweep may remove a delete that hides a row of the batch.
 */
export function batchWindowMs(gcGraceSeconds: number): number {
  return Math.max(gcGraceSeconds * 1_000, GRACE_MS_MIN) / 2
}
