import { plural } from '../format'
import type { Collection } from './collection'

/**
 * Shows stored values as short text. Their JSON notation is described in docs/internals/formats/export.md.
 * Pure.
 */

export interface Preview {
  /** The type of the value, in a word or two. */
  readonly kind: string
  readonly text: string
}

/** A preview shows this many bytes, enough for the widest page. CSS cuts off what overflows. */
const BYTES_SHOWN = 64
/** A stream with consumer groups has this format version. Its first item holds the group count. */
const GROUPS_VERSION = 2
const GROUP_COUNT_AT = 40
const TYPES = ['hash', 'list', 'set', 'sortedSet', 'stream'] as const

/** Formats a value for one line of a list, shortened to `lengthMax` characters. */
export function previewOf(value: unknown, lengthMax = 200): Preview {
  const { kind, text } = describe(value)
  const short = text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text
  return { kind, text: short.replaceAll(/\r?\n/g, '↵') }
}

export function previewOfCollection({ type, count }: Omit<Collection, 'bytes'>): Preview {
  const kind = `Redis ${type === 'sortedSet' ? 'sorted set' : type}`
  return { kind, text: plural(count, type === 'hash' ? 'field' : 'item') }
}

function describe(value: unknown): Preview {
  if (typeof value === 'string') return { kind: 'text', text: value }
  const [name, content] = soleField(value)
  if (name === '$untyped') return describe(content)
  if (name === '$bytes') return { kind: 'bytes', text: hexOf(atob(String(content))) }
  if (name === '$raw' && Array.isArray(content)) {
    const bytes = atob(String(content[1]))
    return content[0] === 'dataType' ? describeItems(bytes) : { kind: 'bytes', text: hexOf(bytes) }
  }
  return { kind: 'JSON', text: JSON.stringify(value) }
}

/**
 * Reads the type and the number of items from the header that docs/internals/formats/data-types.md describes.
 */
function describeItems(bytes: string): Preview {
  const type = TYPES[bytes.charCodeAt(1) - 1]
  if (type === undefined) return { kind: 'bytes', text: hexOf(bytes) }
  const numberAt = (at: number) =>
    Array.from(bytes.slice(at, at + 4)).reduce((sum, byte) => sum * 256 + byte.charCodeAt(0), 0)
  const items = numberAt(4)
  const headAt = 8 + items * bytes.charCodeAt(2)
  const groups = bytes.charCodeAt(0) === GROUPS_VERSION ? numberAt(headAt + GROUP_COUNT_AT) : 0
  // A hash has two items for each field. A stream's items are its head, entries and groups.
  const count = type === 'hash' ? items / 2 : type === 'stream' ? items - 1 - groups : items
  return previewOfCollection({ type, count })
}

function hexOf(bytes: string): string {
  const shown = Array.from(bytes.slice(0, BYTES_SHOWN), (byte) =>
    byte.charCodeAt(0).toString(16).padStart(2, '0'),
  )
  return `${shown.join(' ')}${bytes.length > BYTES_SHOWN ? ' …' : ''}`
}

function soleField(value: unknown): readonly [string | undefined, unknown] {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return [undefined, value]
  const fields = Object.entries(value)
  return fields.length === 1 ? fields[0]! : [undefined, value]
}
