/**
 * The options for Cassandra's files and caches. They have no effect here. They are checked and kept
 * so that a schema which works here also works in Cassandra, and mappers find what they have set.
 * Those of Cassandra 4 that 5.0 has removed are accepted too.
 *
 * Each parser returns the stored form, which lacks the defaults and the package of a class.
 */
import { parseDecimal, parseInteger, sortedByKey } from './properties'
import { configError } from './refusals'
import type { OptionMap } from './stored'

type Check = (value: string) => boolean
type Checks = Readonly<Record<string, Check>>

const COMPACTION_PACKAGE = 'org.apache.cassandra.db.compaction.'
const COMPRESSION_PACKAGE = 'org.apache.cassandra.io.compress.'
const THRESHOLDS: OptionMap = [
  ['max_threshold', '32'],
  ['min_threshold', '4'],
]

const isBoolean: Check = (value) => /^(true|false)$/i.test(value)
const isCount: Check = (value) => /^\d{1,18}$/.test(value)
const isPositive: Check = (value) => parseInteger(value) > 0
/** Java also reads `0.2f`. */
const isFraction: Check = (value) => parseDecimal(value.replace(/[fd]$/i, '')) >= 0
/** Cassandra takes all but `true` as false for some switches. */
const isAnything: Check = () => true
const isSize: Check = (value) => /^\d+(\.\d+)?([eE]\d+)? ?([kKMGT]i?)?B$/.test(value)
const isResolution: Check = (value) =>
  /^((MILLI|MICRO|NANO)?SECONDS|MINUTES|HOURS|DAYS)$/.test(value)

const ANY_STRATEGY: Checks = {
  enabled: isBoolean,
  log_all: isBoolean,
  max_threshold: isPositive,
  min_threshold: (value) => parseInteger(value) >= 2,
  only_purge_repaired_tombstones: isAnything,
  provide_overlapping_tombstones: (value) => /^(NONE|ROW|CELL)$/i.test(value),
  tombstone_compaction_interval: isCount,
  tombstone_threshold: isFraction,
  unchecked_tombstone_compaction: isBoolean,
}
const SIZE_TIERED: Checks = {
  ...ANY_STRATEGY,
  bucket_high: isFraction,
  bucket_low: (value) => isFraction(value.replace(/^-/, '')),
  min_sstable_size: isCount,
}
const EXPIRING: Checks = {
  expired_sstable_check_frequency_seconds: isCount,
  unsafe_aggressive_sstable_expiration: isBoolean,
}
const STRATEGIES: Readonly<Record<string, Checks>> = {
  SizeTieredCompactionStrategy: SIZE_TIERED,
  LeveledCompactionStrategy: {
    ...SIZE_TIERED,
    fanout_size: isPositive,
    single_sstable_uplevel: isAnything,
    sstable_size_in_mb: isPositive,
  },
  TimeWindowCompactionStrategy: {
    ...SIZE_TIERED,
    ...EXPIRING,
    compaction_window_size: isPositive,
    compaction_window_unit: (value) => /^(MINUTES|HOURS|DAYS)$/.test(value),
    timestamp_resolution: isResolution,
  },
  DateTieredCompactionStrategy: {
    ...SIZE_TIERED,
    base_time_seconds: isPositive,
    expired_sstable_check_frequency_seconds: isCount,
    max_sstable_age_days: isFraction,
    max_window_size_seconds: isCount,
    timestamp_resolution: isResolution,
  },
  UnifiedCompactionStrategy: {
    ...ANY_STRATEGY,
    ...EXPIRING,
    base_shard_count: isPositive,
    flush_size_override: isSize,
    max_sstables_to_compact: (value) => !Number.isNaN(parseInteger(value)),
    min_sstable_size: isSize,
    overlap_inclusion_method: (value) => /^(NONE|SINGLE|TRANSITIVE)$/i.test(value),
    scaling_parameters: (value) =>
      value.split(',').every((part) => /^(N|[LT]\d+|[+-]?\d+)$/.test(part.trim())),
    sstable_growth: (value) => isFraction(value.replace(/%$/, '')),
    target_sstable_size: isSize,
  },
}

const ANY_COMPRESSOR: Checks = {
  chunk_length_in_kb: (value) => Number.isInteger(Math.log2(parseInteger(value))),
  enabled: isBoolean,
  min_compress_ratio: (value) => parseDecimal(value) === 0 || parseDecimal(value) >= 1,
}
const COMPRESSORS: Readonly<Record<string, Checks>> = {
  DeflateCompressor: ANY_COMPRESSOR,
  LZ4Compressor: {
    ...ANY_COMPRESSOR,
    lz4_compressor_type: (value) => value === 'fast' || value === 'high',
    lz4_high_compressor_level: isPositive,
  },
  NoopCompressor: ANY_COMPRESSOR,
  SnappyCompressor: ANY_COMPRESSOR,
  ZstdCompressor: { ...ANY_COMPRESSOR, compression_level: (value) => parseInteger(value) <= 22 },
}

export function parseCompaction(given: Map<string, string>): OptionMap {
  const options = withClass('compaction', given, COMPACTION_PACKAGE, STRATEGIES)
  const all = new Map([...THRESHOLDS, ...options])
  if (Number(all.get('min_threshold')) > Number(all.get('max_threshold'))) {
    throw configError('Min compaction threshold cannot be greater than max compaction threshold')
  }
  if (Number(all.get('bucket_high') ?? 1.5) <= Number(all.get('bucket_low') ?? 0.5)) {
    throw configError('The compaction option bucket_high must be greater than bucket_low')
  }
  for (const [key, value] of THRESHOLDS) if (options.get(key) === value) options.delete(key)
  return sortedByKey(options)
}

export function completeCompaction(stored: OptionMap): OptionMap {
  const options = new Map([...THRESHOLDS, ...stored])
  return sortedByKey(options.set('class', COMPACTION_PACKAGE + options.get('class')))
}

/** The names of compression options that Cassandra accepted before 5.0, with the present ones. */
const CASSANDRA_4_NAMES: OptionMap = [
  ['sstable_compression', 'class'],
  ['chunk_length_kb', 'chunk_length_in_kb'],
]

function withPresentNames(written: Map<string, string>): Map<string, string> {
  const options = new Map(written)
  for (const [former, present] of CASSANDRA_4_NAMES) {
    if (!options.delete(former)) continue
    if (options.has(present)) {
      throw configError(`The compression options '${former}' and '${present}' exclude each other`)
    }
    options.set(present, written.get(former)!)
  }
  // `withOptions` takes this as the table's option of the same name.
  options.delete('crc_check_chance')
  // An empty class was the former way to switch compression off.
  return written.get('sstable_compression') === '' ? new Map() : options
}

export function parseCompression(written: Map<string, string>): OptionMap {
  const given = withPresentNames(written)
  if (given.size === 0 || given.get('enabled')?.toLowerCase() === 'false') {
    if (given.size <= 1) return [['enabled', 'false']]
    throw configError("If the 'enabled' option is set to false no other options must be specified")
  }
  const options = withClass('compression', given, COMPRESSION_PACKAGE, COMPRESSORS)
  options.delete('enabled')
  if (options.get('chunk_length_in_kb') === '16') options.delete('chunk_length_in_kb')
  return sortedByKey(options)
}

export function completeCompression(stored: OptionMap): OptionMap {
  const options = new Map([['chunk_length_in_kb', '16'], ...stored])
  if (!options.has('class')) return stored
  return sortedByKey(options.set('class', COMPRESSION_PACKAGE + options.get('class')))
}

export function parseCaching(given: Map<string, string>): OptionMap {
  checkEntries('caching', given, {
    keys: (value) => /^(ALL|NONE)$/i.test(value),
    rows_per_partition: (value) => /^(ALL|NONE)$/i.test(value) || parseInteger(value) >= 0,
  })
  const rows = given.get('rows_per_partition')?.toUpperCase() ?? 'NONE'
  return [
    ['keys', given.get('keys')?.toUpperCase() ?? 'NONE'],
    ['rows_per_partition', Number(rows) === 0 ? 'NONE' : rows],
  ]
}

/** Returns the canonical form of `speculative_retry` or `additional_write_policy`. */
export function parseRetryPolicy(name: string, text: string): string {
  if (/^(NONE|NEVER)$/i.test(text)) return 'NEVER'
  if (/^ALWAYS$/i.test(text)) return 'ALWAYS'
  const single = parseDelay(text)
  if (single !== undefined) return single
  const [, choice, first = '', second = ''] = /^(MIN|MAX)\(([^,]*),([^,]*)\)$/i.exec(text) ?? []
  const delays = [parseDelay(first.trim()), parseDelay(second.trim())]
  const percentile = delays.find((delay) => delay?.endsWith('p'))
  const fixed = delays.find((delay) => delay?.endsWith('ms'))
  if (percentile && fixed) return `${choice!.toUpperCase()}(${percentile},${fixed})`
  throw configError(`Invalid value ${text} for option '${name}'`)
}

function parseDelay(text: string): string | undefined {
  const [, digits = '', unit = ''] = /^([\d.]+)(ms|p|percentile)$/i.exec(text) ?? []
  const value = parseDecimal(digits)
  if (unit.toLowerCase() === 'ms') return value >= 0 ? `${Math.trunc(value)}ms` : undefined
  return value > 0 && value < 100 ? `${value}p` : undefined
}

/** Checks a map that names a class, and returns it with the short name of the class. */
function withClass(
  option: string,
  given: Map<string, string>,
  prefix: string,
  classes: Readonly<Record<string, Checks>>,
): Map<string, string> {
  const written = given.get('class')
  if (written === undefined) {
    throw configError(`Missing sub-option 'class' for the '${option}' option`)
  }
  const name = written.startsWith(prefix) ? written.slice(prefix.length) : written
  if (!Object.hasOwn(classes, name)) {
    const known = Object.keys(classes).join(', ')
    throw configError(`Unable to find ${option} class '${written}'. Use one of ${known}.`)
  }
  checkEntries(option, given, { ...classes[name], class: isAnything })
  return new Map(given).set('class', name)
}

function checkEntries(option: string, given: Map<string, string>, checks: Checks): void {
  for (const [key, value] of given) {
    if (!Object.hasOwn(checks, key)) throw configError(`Unknown ${option} option '${key}'`)
    if (!checks[key]!(value)) {
      throw configError(`Invalid value ${value} for the ${option} option '${key}'`)
    }
  }
}
