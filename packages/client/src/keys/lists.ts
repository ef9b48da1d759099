import { isUint8Array } from 'node:util/types'

/**
 * Copies the list that a call was given. Text and bytes are refused although they are iterable,
 * because each character or byte would count as an item.
 * @throws TypeError.
 */
export function listOf<Item>(items: Iterable<Item>): Item[] {
  if (typeof items === 'string' || items instanceof String || isUint8Array(items)) {
    throw new TypeError('expected a list, not one key')
  }
  if (Symbol.iterator in Object(items)) return [...items]
  throw new TypeError('expected a list; for an object, pass its Object.entries() or Object.keys()')
}

/**
 * Like `listOf`, for pairs. In a flat list, the text 'name' would count as the pair ['n', 'a'].
 * @throws TypeError.
 */
export function pairsOf<Pair extends readonly [unknown, unknown]>(
  entries: Iterable<Pair>,
  form = '[key, value]',
): Pair[] {
  const pairs = listOf(entries)
  if (pairs.every(Array.isArray)) return pairs
  throw new TypeError(`each entry must be a pair ${form}`)
}
