import {
  type CollectionType,
  type ConsistencyCode,
  consistencyName,
  decodeItems,
  formatStamp,
  type ItemsAnswer,
  type ItemsParams,
  invalid,
  PAGE_ITEMS_DEFAULT,
  PAGE_ITEMS_MAX,
} from '@cassiopeia/protocol'
import { loadItemCommands, type RespGateway } from '@cassiopeia/redis'
import { COLLECTION, JSON_FORM, type JsonForm, jsonForm } from '../exchange/json-forms'
import { HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, keyIn, LEVEL, levelOf, TIMEOUT } from '../exchange/services'
import { decodedReply } from './item-change-routes'

const { ItemCommands } = loadItemCommands()

const PAGE = Object.freeze({
  type: 'object',
  required: ['items', 'changed'],
  properties: {
    collection: {
      ...COLLECTION,
      description:
        'The whole collection. Absent if it was deleted or replaced since the first page.',
    },
    stamp: { type: 'string' },
    expiresAtMs: { type: 'integer' },
    items: {
      type: 'array',
      description:
        '[name, value] for a hash, [member, score] for a sorted set, {id, fields} for a stream, otherwise the elements. It may be empty before the last page.',
    },
    changed: { type: 'boolean', description: 'Whether the key has changed since the first page.' },
    cursor: { type: 'string', description: 'The `from` of the next page, if any.' },
  },
})

const GROUPS = Object.freeze({
  type: 'object',
  required: ['groups'],
  properties: {
    groups: {
      type: 'array',
      items: {
        type: 'object',
        description:
          'The fields of XINFO GROUPS: name, consumers, pending, last-delivered-id, entries-read and lag.',
      },
    },
  },
})

/** For each type of collection, the Redis command that looks up a single item. */
const FINDERS = Object.freeze({
  hash: 'HGET',
  list: 'LINDEX',
  set: 'SISMEMBER',
  sortedSet: 'ZSCORE',
})

/** Routes that read collections in pages, and the consumer groups of streams. */
export function itemRoutes(services: HttpServices, redis: RespGateway): readonly Route[] {
  const { node } = services
  const get = route({
    method: 'GET',
    path: '/v1/items/{key...}',
    summary: 'Returns a page of a hash, list, set, sorted set or stream of any size',
    parameters: {
      keyspace: KEYSPACE,
      from: { type: 'text', doc: 'Continues after the page that had this cursor.' },
      limit: {
        type: 'integer',
        min: 1,
        max: PAGE_ITEMS_MAX,
        doc: `How many items are wanted. Default ${PAGE_ITEMS_DEFAULT}. A page ends early at 1 MiB. A collection that is stored as one value is one page.`,
      },
      item: {
        type: 'key',
        doc: 'Returns only this field of a hash, this member of a set or sorted set, or the element of a list with this index.',
      },
      reverse: { type: 'flag', doc: 'Begins a stream with its newest entry.' },
      json: JSON_FORM,
      consistency: LEVEL,
      timeout: TIMEOUT,
    },
    answers: {
      200: { doc: 'The page.', content: { 'application/json': PAGE } },
      400: { doc: "The key's value is no collection, or the cursor is invalid." },
      404: { doc: 'The key has no value.' },
    },
    async run(exchange, parameters) {
      const { from, limit = PAGE_ITEMS_DEFAULT, item, reverse = false } = parameters
      const level = levelOf(exchange, parameters.consistency)
      // An empty cursor means the beginning, so that a client's paging loop can start with it.
      const params: ItemsParams = {
        key: keyIn(exchange),
        level: consistencyName(level),
        limit: item === undefined ? limit : 1,
        ...(from && { cursor: from }),
        isReverse: reverse,
      }
      const deadlineMs = services.deadlineMs(parameters.timeout)
      const read = () => node.call('items', params, deadlineMs, exchange.login)
      const answer = (await services.readPage(exchange, read)) as ItemsAnswer
      if (answer.found === undefined && !answer.isChanged) {
        throw new HttpProblem(404, 'the key has no value')
      }
      if (reverse && (answer.found?.type ?? 'stream') !== 'stream') {
        throw invalid('only a stream can be read in reverse')
      }
      const json = jsonForm(parameters.json)
      let page = bodyOf(answer, json, reverse)
      if (item !== undefined && answer.found !== undefined) {
        const commands = new ItemCommands(redis, params.key)
        const items = await findItem(commands, answer.found.type, item, level, deadlineMs)
        const { found, isChanged } = answer
        page = { ...bodyOf({ found, isChanged }, json), items: json.ofDecoded(items) }
      }
      const body = `${json.write(page)}\n`
      exchange.send(200, { 'Content-Type': 'application/json' }, body)
    },
  })
  const groups = route({
    method: 'GET',
    path: '/v1/groups/{key...}',
    summary: 'Returns the consumer groups of a stream',
    parameters: { keyspace: KEYSPACE, consistency: LEVEL, timeout: TIMEOUT },
    answers: {
      200: { doc: 'The groups, by name.', content: { 'application/json': GROUPS } },
      400: { doc: 'The key has no stream.' },
    },
    async run(exchange, { consistency, timeout }) {
      const commands = new ItemCommands(redis, keyIn(exchange))
      const read = () =>
        commands.groups(levelOf(exchange, consistency), services.deadlineMs(timeout))
      const found = await services.readPage(exchange, read)
      const all = found.map((group) => ({ ...group, name: decodedReply(group.name!) }))
      exchange.sendJson(200, { groups: jsonForm().ofDecoded(all) })
    },
  })
  return [get, groups]
}

/** Looks up one item. Returns a list with just that item, or an empty list. */
async function findItem(
  commands: InstanceType<typeof ItemCommands>,
  type: CollectionType,
  item: Buffer,
  level: ConsistencyCode,
  deadlineMs: number,
): Promise<unknown[]> {
  if (type === 'stream') throw invalid('a stream is read in pages only, without item')
  const reply = await commands.read({ name: FINDERS[type], args: [item] }, level, deadlineMs)
  if (type === 'set') return reply === 1 ? [decodedReply(item)] : []
  if (reply === null) return []
  return [type === 'list' ? decodedReply(reply) : [decodedReply(item), decodedReply(reply)]]
}

function bodyOf(
  { found, page, next, isChanged }: ItemsAnswer,
  json: JsonForm,
  isReverse = false,
): object {
  const items = page === undefined ? [] : decodeItems(page)
  return {
    ...(found && {
      collection: { type: found.type, count: found.count, bytes: found.bytes },
      stamp: formatStamp(Buffer.from(found.stamp, 'hex'), 0),
      ...(found.expiryMs > 0 && { expiresAtMs: found.expiryMs }),
    }),
    items: json.ofDecoded(isReverse ? items.reverse() : items),
    changed: isChanged,
    ...(next !== undefined && { cursor: next }),
  }
}
