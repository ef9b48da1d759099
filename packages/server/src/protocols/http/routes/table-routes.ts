import { WaitQueue } from '@cassiopeia/kv'
import type { CqlLoader } from '@cassiopeia/tables'
import type { Exchange } from '../exchange/exchange'
import { decodePercent, INVALID } from '../exchange/parameters'
import { HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, LEVEL, TIMEOUT } from '../exchange/services'
import type { TableAnswers } from './table-answers'

const ROWS_MAX = 200
const JSON_TYPE = 'application/json'
const TEXT = { type: 'string' } as const

const COLUMNS = {
  type: 'array',
  description: 'In the order of SELECT *.',
  items: {
    type: 'object',
    required: ['name', 'type', 'kind'],
    properties: {
      name: TEXT,
      type: TEXT,
      kind: { enum: ['partition', 'clustering', 'static', 'regular'] },
    },
  },
} as const

const INDEX = {
  type: 'object',
  required: ['keyspace', 'table', 'name', 'isBuilt', 'progress', 'bytes', 'membersMissing'],
  properties: {
    keyspace: TEXT,
    table: TEXT,
    name: TEXT,
    isBuilt: { type: 'boolean', description: 'On all members that have answered.' },
    progress: { type: 'number', description: 'The slowest build, from 0 to 1.' },
    bytes: { type: 'integer', description: 'All copies, without compression. An estimate.' },
    membersMissing: { type: 'integer', description: 'The members that have not answered.' },
  },
} as const

const TABLE = {
  type: 'object',
  required: ['keyspace', 'name', 'columns', 'definition'],
  properties: {
    keyspace: TEXT,
    name: TEXT,
    columns: COLUMNS,
    definition: { ...TEXT, description: 'The CREATE statements of the table and its indexes.' },
    bytes: { type: 'integer', description: 'One copy, without compression. An estimate.' },
    partitions: { type: 'integer', description: 'The different partition keys. An estimate.' },
    indexes: { type: 'array', items: INDEX, description: 'With `sizes`, if the table has any.' },
  },
} as const

const LIST = {
  type: 'object',
  required: ['tables'],
  properties: { tables: { type: 'array', items: TABLE } },
} as const

const VALUE = {
  type: ['string', 'null', 'object'],
  description: 'A value as text. A long value is an object with its beginning, and its size.',
  properties: { text: TEXT, bytes: { type: 'integer' } },
} as const

const PAGE = {
  type: 'object',
  required: ['columns', 'rows'],
  properties: {
    columns: COLUMNS,
    rows: { type: 'array', items: { type: 'array', items: VALUE } },
    next: { ...TEXT, description: 'The `after` of the next page. Even an empty page may have it.' },
  },
} as const

const STATEMENT = {
  type: 'object',
  required: ['query'],
  properties: {
    query: TEXT,
    values: {
      type: ['array', 'object'],
      description: 'For the markers, in order or by name, in the forms of INSERT JSON.',
    },
    cursor: { ...TEXT, description: 'That of the previous page.' },
  },
} as const

const RESULT = {
  type: 'object',
  required: ['rows', 'columns', 'warnings'],
  properties: {
    rows: { type: 'array', items: { type: 'object' }, description: 'Values as in SELECT JSON.' },
    columns: { type: 'array', items: { type: 'object', properties: { name: TEXT, type: TEXT } } },
    cursor: { ...TEXT, description: 'Set if more rows may follow, even after an empty page.' },
    warnings: { type: 'array', items: TEXT },
  },
} as const

/** The routes for CQL tables. They load the code for CQL only if the cluster uses it. */
export function tableRoutes(services: HttpServices, cql: CqlLoader): readonly Route[] {
  const line = new WaitQueue(true)
  let loaded: TableAnswers | undefined
  const answers = (): TableAnswers => {
    const code = require('./table-answers') as typeof import('./table-answers')
    loaded ??= new code.TableAnswers(services, cql.tables.load())
    return loaded
  }
  return [
    route({
      method: 'GET',
      path: '/v1/tables',
      summary: 'Lists the CQL tables that the caller may read',
      use: 'read',
      parameters: {
        sizes: {
          type: 'flag',
          doc: 'Measures them on all nodes. If there are many, some get no size: ask again.',
        },
      },
      answers: { 200: { doc: 'Sorted by keyspace and name.', content: { [JSON_TYPE]: LIST } } },
      async run(exchange, { sizes = false }) {
        if (cql.tables.service === undefined) exchange.sendJson(200, { tables: [] })
        else await answers().list(exchange, sizes)
      },
    }),
    route({
      method: 'GET',
      path: '/v1/tables/{table}/rows',
      summary: 'Returns a page of the rows of a CQL table, with values as text',
      use: 'read',
      parameters: {
        keyspace: KEYSPACE,
        consistency: LEVEL,
        timeout: TIMEOUT,
        partition: {
          type: 'text',
          doc: 'Only the rows with this partition key: a JSON list with a value for each column.',
        },
        after: { type: 'text', doc: 'The `next` of the previous page.' },
        limit: { type: 'integer', min: 1, max: ROWS_MAX, doc: 'The most rows. Default 50.' },
      },
      answers: {
        200: { doc: 'In the order of tokens and clustering.', content: { [JSON_TYPE]: PAGE } },
        404: { doc: 'The keyspace has no such table.' },
      },
      async run(exchange, parameters) {
        const table = nameIn(exchange)
        const { keyspace, login, what } = exchange
        exchange.guard('read', () => {
          if (login.permissions.mayUseTable('read-table', keyspace.id, table)) return
          throw login.refuseTable('read-table', what, keyspace.name, table)
        })
        const found = cql.tables.service?.schema.current.keyspaces
          .get(keyspace.name)
          ?.tables.get(table)
        if (found === undefined) {
          const message = `the keyspace ${keyspace.name} has no such table; see GET /v1/tables`
          throw new HttpProblem(404, message, {}, INVALID)
        }
        await answers().rows(exchange, found, parameters)
      },
    }),
    route({
      method: 'POST',
      path: '/v1/cql',
      summary: 'Runs a CQL statement',
      // Only the statement shows whether it writes, so it checks read-only mode itself.
      use: 'read',
      parameters: {
        keyspace: KEYSPACE,
        consistency: { ...LEVEL, choices: [...LEVEL.choices, 'SERIAL'] },
        timeout: TIMEOUT,
        limit: { type: 'integer', min: 1, max: 10_000, doc: 'The most rows. Default 1,000.' },
      },
      body: { [JSON_TYPE]: STATEMENT, 'text/plain': TEXT },
      needsBody: true,
      answers: { 200: { doc: 'A page of the result.', content: { [JSON_TYPE]: RESULT } } },
      run(exchange, parameters) {
        const { answerStatement } = require('./cql-answers') as typeof import('./cql-answers')
        return answerStatement(services, cql.load(), exchange, { ...parameters, line })
      },
    }),
  ]
}

function nameIn({ pathVariables }: Exchange): string {
  return decodePercent(pathVariables.table!).toString('utf8')
}
