import type { StoredValue } from '@cassiopeia/client'
import {
  abbreviate,
  CassioError,
  crc32,
  encodeText,
  keyNotation,
  parseStamp,
  readKeyNotation,
} from '@cassiopeia/protocol'
import { readNotation, toNotation } from './notation'

/**
 * The lines of an export: a header, one line for each key, and a last line with the key count and a
 * checksum. A collection that is too large for one value has a line for each page. Pure.
 *
 * @see docs/internals/formats/export.md
 */

export const FORMAT = 'cassiopeia-export'
/**
 * The version in the header. Newer features raise only the version of the lines that use them, so
 * old releases can read any export without collection pages and fencing tokens.
 */
export const VERSION = 1
/** The version written in each line that has a fencing token or a page of a collection. */
const LINE_VERSION = 2
const FENCE_MAX = 2n ** 64n - 1n

export interface ExportHeader {
  readonly format: typeof FORMAT
  readonly version: number
  /** The time when the export began, in ISO 8601. */
  readonly exportedAt: string
  readonly clusterId: string
  /** The name of the exported keyspace; absent for the default keyspace. */
  readonly keyspace?: string
  /** The export contains only keys with this prefix, which is encoded like a line's `key`. */
  readonly prefix?: unknown
  /** Whether each line contains its stamp. */
  readonly stamps: boolean
}

export interface ExportEnd {
  readonly end: { readonly keys: number; readonly crc32: string }
}

/** One key to be copied, from any kind of file. */
export interface TransferEntry {
  readonly key: string | Buffer
  /** The value as `set` accepts it. */
  readonly value: unknown
  readonly expiresAtMs?: number | undefined
  readonly stamp?: string | undefined
  /** The highest fencing token of any write to the key. If set, `stamp` is set too. */
  readonly fence?: bigint | undefined
  /** The page number, from 0, if the value is one page of a large collection. */
  readonly page?: number | undefined
  /** Whether this is the last page. Only the last page has the expiry, stamp and fence. */
  readonly last?: boolean | undefined
  /** On the last page: whether the collection changed while its pages were read. */
  readonly changing?: boolean | undefined
}

/**
 * Whether a line completes a key: it has a whole value, or a collection's last page. Readers ignore
 * a collection whose last page is missing.
 */
export function endsKey({ page, last }: Pick<TransferEntry, 'page' | 'last'>): boolean {
  return page === undefined || last === true
}

export interface StoredEntry extends TransferEntry {
  readonly key: Buffer
  readonly value: StoredValue
}

/** The key count and checksum for the last line. CRLF is summed as \n, so it changes nothing. */
export class LineSum {
  constructor(
    public keys = 0,
    public crc = 0,
  ) {}

  /** @param lines Whole lines, each ending with \n. */
  add(lines: Buffer, keys: number): void {
    this.crc = crc32(lines, this.crc)
    this.keys += keys
  }

  end(): ExportEnd {
    return { end: { keys: this.keys, crc32: this.crc.toString(16).padStart(8, '0') } }
  }
}

/** @returns the line with its line end. */
export function formatEntry(entry: StoredEntry, withStamp: boolean): string {
  const key = JSON.stringify(keyNotation(entry.key))
  const value = JSON.stringify(toNotation(entry.value))
  const expiry = entry.expiresAtMs === undefined ? '' : `,"expiresAtMs":${entry.expiresAtMs}`
  const fence = entry.fence === undefined ? '' : `,"fence":"${entry.fence}"`
  const stamp = (withStamp || fence !== '') && endsKey(entry) ? `,"stamp":"${entry.stamp}"` : ''
  const rest = `"value":${value}${expiry}${stamp}${fence}}\n`
  if (entry.page === undefined) {
    return `{${fence === '' ? '' : `"version":${LINE_VERSION},`}"key":${key},${rest}`
  }
  const flags = (entry.last ? '"last":true,' : '') + (entry.changing ? '"changing":true,' : '')
  return `{"version":${LINE_VERSION},"key":${key},"page":${entry.page},${flags}${rest}`
}

const FIELDS = new Set(['key', 'value', 'expiresAtMs', 'stamp'])
const VERSION_2_FIELDS = new Set([...FIELDS, 'version', 'fence', 'page', 'last', 'changing'])

/** @throws RangeError or TypeError that says what is wrong with the line. */
export function readEntryLine(line: Readonly<Record<string, unknown>>): TransferEntry {
  const { version, expiresAtMs, stamp } = line
  if (version !== undefined && version !== LINE_VERSION) {
    throw new RangeError(`it has version ${abbreviate(version)}, which needs a newer cassio`)
  }
  const fields = version === undefined ? FIELDS : VERSION_2_FIELDS
  for (const name in line)
    if (!fields.has(name)) throw new RangeError(`unknown field ${abbreviate(name)}`)
  if (line.value === undefined) throw new RangeError('the line has no value')
  if (expiresAtMs !== undefined && !Number.isSafeInteger(expiresAtMs)) {
    throw new RangeError(
      `expiresAtMs must be whole milliseconds since 1970, not ${abbreviate(expiresAtMs)}`,
    )
  }
  if (stamp !== undefined) parseStamp(String(stamp))
  const entry = {
    key: readKeyNotation(line.key),
    value: readNotation(line.value),
    expiresAtMs: expiresAtMs as number | undefined,
    stamp: stamp as string | undefined,
  }
  if (version === undefined) return entry
  const fence = line.fence === undefined ? undefined : { fence: readFence(line) }
  const isPage = fence === undefined || 'page' in line || 'last' in line || 'changing' in line
  return { ...entry, ...fence, ...(isPage && readPageFields(line, entry.value)) }
}

function readFence({ fence, stamp }: Readonly<Record<string, unknown>>): bigint {
  if (typeof fence !== 'string' || !/^\d{1,20}$/.test(fence) || BigInt(fence) > FENCE_MAX) {
    throw new RangeError(`fence must be a number of 64 bits in quotes, not ${abbreviate(fence)}`)
  }
  if (stamp === undefined) throw new RangeError('a line with a fence needs its stamp')
  return BigInt(fence)
}

function readPageFields(
  { page, last = false, changing = false }: Readonly<Record<string, unknown>>,
  value: string | StoredValue,
): Pick<TransferEntry, 'page' | 'last' | 'changing'> {
  if (!Number.isSafeInteger(page) || Number(page) < 0) {
    throw new RangeError(`page must be a whole number from 0, not ${abbreviate(page)}`)
  }
  if (typeof last !== 'boolean' || typeof changing !== 'boolean') {
    throw new RangeError('last and changing must be true or false')
  }
  if (typeof value === 'string' || value.kind !== 'dataType') {
    throw new RangeError('the value of a page must be a collection')
  }
  return { page: page as number, last, changing }
}

/**
 * Parses a file's first line. Returns undefined if it is not the header of an export.
 * @throws CassioError for a later version.
 */
export function readHeader(line: string): ExportHeader | undefined {
  if (!line.includes(FORMAT)) return undefined
  let header: ExportHeader
  try {
    header = JSON.parse(line) as ExportHeader
  } catch {
    return undefined
  }
  if (header?.format !== FORMAT) return undefined
  if (header.version === VERSION) return header
  throw new CassioError(
    'CASSIO_INVALID',
    `the file is an export of version ${abbreviate(header.version)}; this command reads version ${VERSION}`,
    { advice: 'Import it with the version of cassio that wrote it, or a newer one.' },
  )
}

export function keyBytes(key: string | Buffer): Buffer {
  return typeof key === 'string' ? encodeText(key, 'key') : key
}

/** An entry and its location in the source, for error messages. */
export interface TransferRecord extends TransferEntry {
  /** Such as `line 3` or `element 7`. */
  readonly location: () => string
}

/** The entries of a source in order, in batches. */
export type RecordBatches = AsyncGenerator<readonly TransferRecord[], void>
