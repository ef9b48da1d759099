import {
  consistencyName,
  decodeItems,
  formatStamp,
  type ItemsAnswer,
  type ItemsParams,
  PAGE_ITEMS_DEFAULT,
  PAGE_ITEMS_MAX,
} from '@cassiopeia/protocol'
import { COLLECTION, JSON_FORM, type JsonForm, jsonForm } from '../exchange/json-forms'
import { HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, keyIn, LEVEL, levelOf, TIMEOUT } from '../exchange/services'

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
    cursor: { type: 'string', description: 'The parameter from of the next page, if any.' },
  },
})

/** `/v1/items/{key}`: hashes, lists, sets, sorted sets and streams, in pages. */
export function itemRoutes(services: HttpServices): readonly Route[] {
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
      const { from, limit = PAGE_ITEMS_DEFAULT, consistency } = parameters
      // An empty cursor means the beginning: clients that read pages in a loop begin with it.
      const params: ItemsParams = {
        key: keyIn(exchange),
        level: consistencyName(levelOf(exchange, consistency)),
        limit,
        ...(from && { cursor: from }),
      }
      const deadlineMs = services.deadlineMs(parameters.timeout)
      const read = () => node.call('items', params, deadlineMs, exchange.login)
      const answer = (await services.readPage(exchange, read)) as ItemsAnswer
      if (answer.found === undefined && !answer.isChanged) {
        throw new HttpProblem(404, 'the key has no value')
      }
      const json = jsonForm(parameters.json)
      const body = `${json.write(bodyOf(answer, json))}\n`
      exchange.send(200, { 'Content-Type': 'application/json' }, body)
    },
  })
  return [get]
}

function bodyOf({ found, page, next, isChanged }: ItemsAnswer, json: JsonForm): object {
  return {
    ...(found && {
      collection: { type: found.type, count: found.count, bytes: found.bytes },
      stamp: formatStamp(Buffer.from(found.stamp, 'hex'), 0),
      ...(found.expiryMs > 0 && { expiresAtMs: found.expiryMs }),
    }),
    items: page === undefined ? [] : json.ofDecoded(decodeItems(page)),
    changed: isChanged,
    ...(next !== undefined && { cursor: next }),
  }
}
