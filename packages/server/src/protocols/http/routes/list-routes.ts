import { PAGE_CELLS_MAX } from '@cassiopeia/kv'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellSize,
  cellValue,
  consistencyName,
  formatStamp,
  keyNotation,
  type ScanCursor,
  type ScanParams,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { COLLECTION, JSON_FORM, type JsonForm, jsonForm, valueField } from '../exchange/json-forms'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, LEVEL, levelOf, TIMEOUT } from '../exchange/services'

export const JSON_LINES = 'application/jsonl'

/** `GET /v1/keys`: lists many keys. Each one is a line of JSON, as in exports. */
export function listRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const list = route({
    method: 'GET',
    path: '/v1/keys',
    summary: 'Lists keys and their values, one in each line',
    parameters: {
      keyspace: KEYSPACE,
      prefix: { type: 'key', doc: 'Returns only keys that begin with this.' },
      from: { type: 'key', doc: 'Returns only keys from this one on.' },
      to: { type: 'key', doc: 'Returns only keys below this one.' },
      after: {
        type: 'key',
        doc: 'Continues after this key, which was the last one of an earlier answer.',
      },
      limit: {
        type: 'integer',
        min: 1,
        max: Number.MAX_SAFE_INTEGER,
        doc: 'The maximum number of keys.',
      },
      order: {
        type: 'choice',
        choices: ['partition', 'key'],
        doc: 'partition (default): in stored order, which is faster. key: by the bytes of the keys.',
      },
      'keys-only': { type: 'flag', doc: 'Omits the values.' },
      json: JSON_FORM,
      consistency: LEVEL,
      timeout: {
        ...TIMEOUT,
        doc: 'The time limit for each page of at most 10,000 keys, such as 500ms. Default 5s.',
      },
    },
    answers: {
      200: {
        doc: 'One line for each key. If the connection ends early, the list is incomplete.',
        content: { [JSON_LINES]: KEY_LINE },
      },
    },
    async run(exchange, parameters) {
      const { keyspace } = exchange
      const { limit = Number.POSITIVE_INFINITY, order } = parameters
      const prefix =
        parameters.prefix === undefined && keyspace.id === 0
          ? undefined
          : keyspace.wholePrefix(parameters.prefix ?? Buffer.alloc(0))
      const [from, to] = [parameters.from, parameters.to].map(
        (key) => key && keyspace.wholePrefix(key),
      )
      const after = parameters.after && keyspace.wholeKey(parameters.after)
      const level = consistencyName(levelOf(exchange, parameters.consistency))
      const { 'keys-only': keysOnly = false, timeout } = parameters
      const json = jsonForm(parameters.json)
      const isByKey = order === 'key'
      const bounds = { ...(prefix && { prefix }), ...(from && { from }), ...(to && { to }) }
      const first = isByKey ? 0 : keyspace.number * 2 ** node.view.table.partitionBits
      let cursor: ScanCursor | undefined = { partition: first }
      // An empty key means the beginning, so that a client's paging loop can start with it.
      if (after !== undefined && after.length > 0) {
        cursor = { partition: isByKey ? 0 : partitionIn(services, after), afterKey: after }
      }
      let left = limit
      // A separate function, so that a page can be freed while the client reads its lines.
      const sendPage = async (at: ScanCursor): Promise<void> => {
        const limit = Math.min(left, PAGE_CELLS_MAX)
        const params: ScanParams = { ...at, ...bounds, level, keysOnly, packed: true, limit }
        const method = isByKey ? 'scan-by-key' : 'scan'
        const read = () => node.scan(params, services.deadlineMs(timeout), exchange.login, method)
        const page = await services.readPage(exchange, read)
        // The answer begins after the first page is read, so an early error can set the status.
        if (!exchange.isAnswered) exchange.begin(200, { 'Content-Type': JSON_LINES })
        cursor = exchange.isHead ? undefined : page.next
        const lines = exchange.isHead ? [] : linesOf(page.cells, keysOnly, left, json)
        left -= lines.length
        return lines.length > 0 ? exchange.write(lines.join('')) : undefined
      }
      while (cursor !== undefined && left > 0) await sendPage(cursor)
      exchange.end()
    },
  })
  return [list]
}

const KEY_LINE = Object.freeze({
  type: 'object',
  required: ['key', 'stamp'],
  properties: {
    key: { description: 'Text, or {"$bytes": BASE64}.' },
    value: { description: 'In the form that the parameter json selects.' },
    collection: COLLECTION,
    expiresAtMs: { type: 'integer' },
    stamp: { type: 'string' },
  },
})

function partitionIn({ node }: HttpServices, key: Buffer): number {
  return partitionOfKey(key, node.view.table.partitionBits)
}

function linesOf(cells: Buffer, keysOnly: boolean, limit: number, json: JsonForm): string[] {
  const lines: string[] = []
  for (let at = 0; at < cells.length && lines.length < limit; at += cellSize(cells, at)) {
    const expiresAtMs = cellExpiryMs(cells, at)
    const line = {
      key: keyNotation(withoutKeyspace(cellKey(cells, at))),
      ...(!keysOnly && valueField(json, cellKind(cells, at), cellValue(cells, at))),
      ...(expiresAtMs > 0 && { expiresAtMs }),
      stamp: formatStamp(cells, at + CELL_STAMP_AT),
    }
    lines.push(`${json.write(line)}\n`)
  }
  return lines
}
