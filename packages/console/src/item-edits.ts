import type { Collection } from './api/collection'
import type { ItemCommand } from './api/items'
import type { KeyName } from './api/key-name'

/**
 * Presents the items of all five collection types as table rows, and builds the Redis commands that
 * edit them. An edit fails if the item has changed since the user saw it. This file does no I/O.
 */

export type CollectionType = Collection['type']
/** Text, or bytes that are not valid UTF-8. */
export type Word = KeyName

export interface Item {
  /** A hash's field, a (sorted) set's member, a list element's index, or a stream entry's id. */
  readonly name: Word
  /** A field's value, an element, or a score. Sets and streams have none. */
  readonly value?: Word
  /** Only for the entries of streams. */
  readonly fields?: readonly (readonly [name: Word, value: Word])[]
}

/** The console's labels for a collection type and for its items. */
export interface TypeWords {
  readonly type: string
  readonly item: string
  /** The column headings for `Item.name`, and for `Item.value` or `Item.fields`. */
  readonly name: string
  readonly value?: string
}

export const TYPE_WORDS: Readonly<Record<CollectionType, TypeWords>> = {
  hash: { type: 'Hash', item: 'field', name: 'Field', value: 'Value' },
  list: { type: 'List', item: 'element', name: 'Index', value: 'Element' },
  set: { type: 'Set', item: 'member', name: 'Member' },
  sortedSet: { type: 'Sorted set', item: 'member', name: 'Member', value: 'Score' },
  stream: { type: 'Stream', item: 'entry', name: 'Id', value: 'Fields' },
}

/** @param given An item of `GET /v1/items`. */
export function itemOf(type: CollectionType, given: unknown, index: number): Item {
  if (type === 'set') return { name: given as Word }
  if (type === 'list') return { name: String(index), value: given as Word }
  if (type === 'stream') {
    const { id, fields } = given as { id: string; fields: Readonly<Record<string, Word>> }
    return { name: id, fields: Object.entries(unwrapped(fields)) }
  }
  const [name, value] = given as [Word, Word | number | { readonly $number: string }]
  if (typeof value === 'number') return { name, value: String(value) }
  return { name, value: typeof value === 'object' && '$number' in value ? value.$number : value }
}

/** Undoes the `$object` wrapper that the API puts around objects such as `{ $bytes: … }`. */
function unwrapped(fields: Readonly<Record<string, Word>>): Readonly<Record<string, Word>> {
  const inner: unknown = fields.$object
  return typeof inner === 'object' && Object.keys(fields).length === 1
    ? (inner as Record<string, Word>)
    : fields
}

/** @param item A list element goes to the front if its `name` is '0', and else to the end. */
export function commandsToAdd(type: CollectionType, item: Item): readonly ItemCommand[] {
  const { name, value = '', fields = [] } = item
  switch (type) {
    case 'hash':
      return [{ run: ['HSETNX', name, value], expect: 1 }]
    case 'list':
      return [{ run: [name === '0' ? 'LPUSH' : 'RPUSH', value] }]
    case 'set':
      return [{ run: ['SADD', name], expect: 1 }]
    case 'sortedSet':
      return [{ run: ['ZADD', 'NX', value, name], expect: 1 }]
    case 'stream':
      return [{ run: ['XADD', name === '' ? '*' : name, ...fields.flat()] }]
  }
}

/** Replaces a set's member, or the value of another type's item. Stream entries never change. */
export function commandsToChange(
  type: Exclude<CollectionType, 'stream'>,
  seen: Item,
  { name, value = '' }: Item,
): readonly ItemCommand[] {
  if (type === 'set') return [...commandsToRemove(type, seen), ...commandsToAdd(type, { name })]
  const run =
    type === 'sortedSet'
      ? ['ZADD', 'XX', value, seen.name]
      : [type === 'hash' ? 'HSET' : 'LSET', seen.name, value]
  return [checkUnchanged(type, seen), { run }]
}

/**
 * Returns the commands that remove an item. Redis cannot remove a list element by index. So any
 * element but the first is replaced by a marker, and then the marker is removed.
 * @param list Only for lists: the list's length, and a marker that equals no element.
 */
export function commandsToRemove(
  type: CollectionType,
  seen: Item,
  list = { count: 0, marker: '' },
): readonly ItemCommand[] {
  const { name, value = '' } = seen
  if (type === 'set') return [{ run: ['SREM', name], expect: 1 }]
  if (type === 'stream') return [{ run: ['XDEL', name], expect: 1 }]
  const check = checkUnchanged(type, seen)
  if (type !== 'list') return [check, { run: [type === 'hash' ? 'HDEL' : 'ZREM', name] }]
  if (name === '0') return [check, { run: ['LREM', 1, value] }]
  // Make LREM search for the marker from the nearer end of the list.
  const direction = Number(name) < list.count / 2 ? 1 : -1
  return [check, { run: ['LSET', name, list.marker] }, { run: ['LREM', direction, list.marker] }]
}

function checkUnchanged(type: 'hash' | 'list' | 'sortedSet', { name, value }: Item): ItemCommand {
  if (type !== 'sortedSet')
    return { run: [type === 'hash' ? 'HGET' : 'LINDEX', name], expect: value }
  const score = Number(value)
  return { run: ['ZSCORE', name], expect: Number.isFinite(score) ? score : { $number: value } }
}
