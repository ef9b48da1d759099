import { DataType } from '@cassiopeia/protocol'
import { Items } from '../items'
import type { Collection } from '../large/collection'
import { ScoredItems } from '../scored-items'
import { wholeValue } from './whole-value'

/** By default, Redis uses its compact encodings for collections up to these sizes. */
const FIELDS_MAX = 512
const SCORED_MAX = 128
const ENTRY_BYTES_MAX = 64
const INTEGERS_MAX = 512
/** Redis reports the encoding `embstr` for strings up to this length. */
const EMBEDDED_BYTES_MAX = 44

const INTEGER = /^(0|-?[1-9]\d{0,18})$/

/** Returns what OBJECT ENCODING would report in Redis for a string. */
export function textEncoding(text: Buffer): string {
  if (isInteger(text)) return 'int'
  return text.length <= EMBEDDED_BYTES_MAX ? 'embstr' : 'raw'
}

/** The encoding that Redis would report for a value that was created by one command. */
export function itemsEncoding(type: DataType, present: Buffer): string {
  if (type === DataType.list) return 'quicklist'
  if (type === DataType.stream) return 'stream'
  if (type === DataType.sortedSet) {
    const set = new ScoredItems(present)
    const isSmall = set.count <= SCORED_MAX
    return isSmall && set.scored(0, set.count).every(isShort) ? 'listpack' : 'skiplist'
  }
  const items = new Items(type, present)
  if (type === DataType.set) {
    return items.count <= INTEGERS_MAX && items.slice().every(isInteger) ? 'intset' : 'hashtable'
  }
  const isSmall = items.count / 2 <= FIELDS_MAX
  return isSmall && items.slice().every((item) => isShort({ member: item }))
    ? 'listpack'
    : 'hashtable'
}

/** Like `itemsEncoding`, for a large collection. Reads the elements if they are few and short. */
export function largeEncoding(large: Collection): string {
  const type = large.type as DataType
  if (type === DataType.list) return 'quicklist'
  if (type === DataType.stream) return 'stream'
  if (large.count <= FIELDS_MAX && large.bytes <= 2 * ENTRY_BYTES_MAX * large.count) {
    return itemsEncoding(
      type,
      large.scan(['whole'], () => wholeValue(large)),
    )
  }
  return type === DataType.sortedSet ? 'skiplist' : 'hashtable'
}

function isShort({ member }: { readonly member: Buffer }): boolean {
  return member.length <= ENTRY_BYTES_MAX
}

/** Whether the text is an integer of 64 bits. */
function isInteger(text: Buffer): boolean {
  if (text.length > 20) return false
  const digits = text.toString('latin1')
  return INTEGER.test(digits) && BigInt.asIntN(64, BigInt(digits)) === BigInt(digits)
}
