import type { SqlService } from '../../../services/sql/sql-service'
import { decodePercent, type Parameters } from '../exchange/parameters'
import { type Route, route, type Schema } from '../exchange/route'
import type { HttpServices } from '../exchange/services'
import { JSON_LINES } from './list-routes'
import { SqlAnswers, withCorrosionFields } from './sql-answers'
import { parseSchema, parseStatement, parseStatements } from './sql-bodies'

const TIMEOUT = {
  timeout: {
    type: 'text',
    doc: 'The time limit, such as 500ms. A number alone means seconds. Default 10s, at most 10m.',
  },
} as const satisfies Parameters

const OPTIONS = {
  ...TIMEOUT,
  after: { type: 'text', doc: 'The `seen` of a write. The statements see that write.' },
  table: {
    type: 'text',
    doc: 'Shows existing keys as read-only tables, as users=user/,orders=order/.',
  },
} as const satisfies Parameters

const SKIP_ROWS = { type: 'flag', doc: 'Sends only changes.' } as const

const TEXT = { type: 'string' }
const STATEMENT: Schema = {
  description:
    '"SQL", ["SQL", [PARAMETERS]], ["SQL", {NAME: VALUE}], or an object with query, and params or named_params.',
  type: ['string', 'array', 'object'],
}
const ONE_STATEMENT = { 'application/json': STATEMENT, 'text/plain': TEXT }
const STATEMENTS = { 'application/json': { type: 'array', items: STATEMENT }, 'text/plain': TEXT }
const OBJECT = { 'application/json': { type: 'object' } }

const LINES = {
  [JSON_LINES]: {
    type: 'object',
    properties: {
      columns: { type: 'array', items: TEXT },
      row: { type: 'array', description: '[ROW_ID, [VALUES]]. A BLOB is a list of its bytes.' },
      eoq: { type: 'object', description: 'Ends the rows: time in seconds, and change_id.' },
      change: {
        type: 'array',
        description: '["insert" | "update" | "delete", ROW_ID, [VALUES], CHANGE_ID]',
      },
      notify: { type: 'array', description: '["update" | "delete", [PRIMARY_KEY]]' },
      error: { type: 'string', description: 'Why the answer ends.' },
    },
  },
}
const EVENTS = {
  doc: 'Lines of JSON: columns, each row, eoq, and then each change. Change ids rise by one.',
  content: LINES,
  headers: { 'Corro-Query-Id': 'The id with which the same user can resume at this node.' },
}

/** The routes for SQL and its schema. They follow the API of Corrosion, a replicated SQLite. */
export function sqlRoutes(services: HttpServices, sql: () => SqlService): readonly Route[] {
  const answers = new SqlAnswers(services, sql)
  const routes = [
    route({
      method: 'POST',
      path: '/v1/queries',
      summary: 'Runs a SELECT',
      parameters: OPTIONS,
      body: ONE_STATEMENT,
      needsBody: true,
      answers: { 200: { doc: 'Lines of JSON: columns, each row, and eoq.', content: LINES } },
      async run(exchange, terms) {
        await answers.answer(
          exchange,
          'query',
          await answers.receive(exchange, terms, parseStatement),
        )
      },
    }),
    route({
      method: 'POST',
      path: '/v1/transactions',
      summary: 'Runs statements that change rows: all of them, or none',
      parameters: OPTIONS,
      body: STATEMENTS,
      needsBody: true,
      answers: {
        200: { doc: 'results, with rows_affected of each statement; time; seen.', content: OBJECT },
      },
      async run(exchange, terms) {
        const read = (body: Buffer) => ({ statements: parseStatements(body) })
        await answers.answer(exchange, 'write', await answers.receive(exchange, terms, read))
      },
    }),
    route({
      method: 'POST',
      path: '/v1/subscriptions',
      summary: 'Runs a SELECT, and reports the changes of its result',
      parameters: { ...OPTIONS, skip_rows: SKIP_ROWS },
      body: ONE_STATEMENT,
      needsBody: true,
      answers: { 200: EVENTS },
      async run(exchange, { skip_rows: skipsRows, ...terms }) {
        // Corrosion's clients read the column list only once, so a schema change must not alter it.
        const read = (body: Buffer) => ({ ...parseStatement(body), skipsRows, keepsColumns: true })
        await answers.stream(exchange, 'subscribe', await answers.receive(exchange, terms, read))
      },
    }),
    route({
      method: 'GET',
      path: '/v1/subscriptions/{id}',
      summary: 'Resumes a subscription of this node',
      parameters: {
        from: {
          type: 'integer',
          min: 0,
          max: Number.MAX_SAFE_INTEGER,
          doc: 'The id of the last change that the client has. Default: begin with the rows.',
        },
        skip_rows: SKIP_ROWS,
      },
      answers: {
        200: EVENTS,
        404: { doc: 'The id is unknown, or more than 500 changes have followed that one.' },
      },
      async run(exchange, { from, skip_rows: skipsRows }) {
        const id = exchange.pathVariables.id!.toLowerCase()
        const params = { ...(await answers.resumeParamsOf(exchange, id)), from, skipsRows }
        const request = await answers.receive(exchange, {}, () => params)
        await answers.stream(exchange, 'resume', request, id)
      },
    }),
    route({
      method: 'POST',
      path: '/v1/updates/{table}',
      summary: 'Reports the primary keys of the rows of a table that change',
      parameters: TIMEOUT,
      answers: { 200: { doc: 'A line of JSON with notify for each change.', content: LINES } },
      async run(exchange, terms) {
        const table = decodePercent(exchange.pathVariables.table!).toString()
        const request = await answers.receive(exchange, terms, () => ({ table }))
        await answers.stream(exchange, 'followTable', request)
      },
    }),
    route({
      method: 'GET',
      path: '/v1/schema',
      summary: 'Returns the tables that the caller may read',
      parameters: TIMEOUT,
      answers: { 200: { doc: 'sql has the CREATE statements, tables a list.', content: OBJECT } },
      async run(exchange, terms) {
        await answers.answer(exchange, 'schema', await answers.receive(exchange, terms, () => ({})))
      },
    }),
    route({
      method: 'PUT',
      path: '/v1/schema',
      summary: 'Replaces the schema by these CREATE statements',
      parameters: {
        ...TIMEOUT,
        plan: { type: 'flag', doc: 'Only returns the steps, and changes nothing.' },
        drop: { type: 'flag', doc: 'Allows the removal of tables and columns.' },
      },
      body: STATEMENTS,
      needsBody: true,
      answers: { 200: { doc: 'The steps, and whether they need drop.', content: OBJECT } },
      async run(exchange, { plan, drop, ...terms }) {
        const read = (body: Buffer) => ({ sql: parseSchema(body), drop })
        const request = await answers.receive(exchange, terms, read)
        await answers.answer(exchange, plan ? 'planSchema' : 'applySchema', request)
      },
    }),
  ]
  return routes.map((each) => ({
    ...each,
    // `SqlService` checks access itself, so that refusals also get Corrosion's error fields.
    use: 'none',
    async run(exchange, parameters) {
      try {
        await each.run(exchange, parameters)
      } catch (error) {
        throw withCorrosionFields(error, each.path === '/v1/transactions')
      }
    },
  }))
}
