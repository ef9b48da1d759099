import { PAGE_ITEMS_DEFAULT } from '@cassiopeia/protocol'
import { renderValue, toJson } from '../../output/value'
import type { Verb } from '../verb'
import { NOT_FOUND } from './get'

export const items: Verb = {
  name: 'items',
  summary: 'print a hash, list, set, sorted set or stream of any size',
  operands: [{ name: 'KEY' }],
  options: [{ name: 'limit', value: 'N', summary: 'stop after this many items' }],
  examples: ['items jobs', 'items jobs --limit 10 --json'],
  notes:
    'Prints one item per line: an element, or a name and its value, a member and its score, or an ' +
    'id and its fields, with a tab between them. It says so if the key changes meanwhile.',
  takesConsistency: true,
  takesKeyspace: true,
  async run({ connect, input, request, print, note }) {
    const key = input.operands[0]!
    const limit = input.wholeNumber('limit', 1, Number.MAX_SAFE_INTEGER) ?? Infinity
    const pageSize = Math.min(limit, PAGE_ITEMS_DEFAULT)
    const client = await connect()
    let left = limit
    // Stays undefined if there is no page, which means that the key was not found.
    let isChanged: boolean | undefined
    for await (const page of client.itemPages(key, { ...request, pageSize })) {
      const some = page.items.slice(0, left)
      for (const item of some) await print(renderItem(item), toJson(item))
      left -= some.length
      isChanged = page.isChanged
      if (left === 0) break
    }
    if (isChanged === undefined) {
      note(NOT_FOUND, { key: toJson(key), found: false })
      return 'missing'
    }
    if (isChanged) note('the key has changed while it was read', { changed: true })
    return 'found'
  },
}

function renderItem(item: unknown): string {
  if (typeof item === 'string' || Buffer.isBuffer(item)) return renderValue(item)
  if (Array.isArray(item)) return item.map(renderValue).join('\t')
  const { id, fields } = item as { readonly id: string; readonly fields: object }
  return `${id}\t${renderValue(fields)}`
}
