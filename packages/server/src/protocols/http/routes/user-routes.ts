import { type AccessAnswer, type AccessEdit, invalid, type UsersAnswer } from '@cassiopeia/protocol'
import type { Exchange } from '../exchange/exchange'
import { type Fields, parseObject } from '../exchange/json-body'
import { decodePercent } from '../exchange/parameters'
import { type Route, route } from '../exchange/route'
import { type HttpServices, TIMEOUT } from '../exchange/services'
import { NEW_USER, rulesOf, USER, USER_CHANGE, userDocument } from './user-forms'

/** The maximum size of a body. It fits a user with the most grants and the longest prefixes. */
const BODY_BYTES_MAX = 256 * 1024
const PASSWORD_BYTES = 32
const JSON_TYPE = 'application/json'
const TEXT = { type: 'string' } as const
const COUNT = { type: 'integer' } as const

const CHANGE = {
  type: 'object',
  required: ['epoch', 'changed', 'pending'],
  properties: {
    epoch: COUNT,
    changed: { ...COUNT, description: '0 if everything was as asked already.' },
    pending: {
      type: 'array',
      items: TEXT,
      description: 'The members that have not confirmed the change. They still decide as before.',
    },
  },
} as const
export const CHANGED = { doc: 'The change is decided.', content: { [JSON_TYPE]: CHANGE } } as const

/** Changes users or tokens in the caller's name. */
export async function editAccess(
  services: HttpServices,
  { login }: Exchange,
  edit: AccessEdit,
  timeoutMs: number | undefined,
): Promise<AccessAnswer> {
  return (await services.node.call(
    'access',
    edit,
    services.deadlineMs(timeoutMs),
    login,
  )) as AccessAnswer
}

function userIn({ pathVariables }: Exchange): string {
  return decodePercent(pathVariables.name ?? '').toString('utf8')
}

/** `/v1/users` and `/v1/refusals`: who may do what, and what was refused. */
export function userRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const parameters = { timeout: TIMEOUT } as const
  const call = (method: 'users' | 'refusals', { login }: Exchange) =>
    node.call(method, null, services.deadlineMs(undefined), login)
  const fieldsIn = async (exchange: Exchange, example: string): Promise<Fields> =>
    parseObject((await services.receive(exchange, BODY_BYTES_MAX, undefined)).body, example)

  return [
    route({
      method: 'GET',
      path: '/v1/users',
      summary: 'Lists the users and their grants',
      parameters: {},
      answers: { 200: { doc: 'All except the root user.', content: { [JSON_TYPE]: USERS } } },
      async run(exchange) {
        const answer = (await call('users', exchange)) as UsersAnswer
        exchange.sendJson(200, { ...answer, users: answer.users.map(userDocument) })
      },
    }),
    route({
      method: 'POST',
      path: '/v1/users',
      summary: 'Adds a user',
      parameters,
      needsBody: true,
      body: { [JSON_TYPE]: NEW_USER },
      answers: {
        201: {
          doc: 'The user was added. A random password is in this answer and nowhere else.',
          content: {
            [JSON_TYPE]: { ...CHANGE, properties: { ...CHANGE.properties, password: TEXT } },
          },
        },
        409: { doc: 'The user exists already, or the cluster has no secret.' },
      },
      async run(exchange, { timeout }) {
        const fields = await fieldsIn(exchange, '{"name": "ryan"}')
        const { name, password, byCertificate, isEnabled } = fields
        if (typeof name !== 'string') throw invalid('a new user needs a name')
        const made =
          password === undefined && byCertificate !== true && isEnabled !== false
            ? { password: node.transport.random.bytes(PASSWORD_BYTES).toString('base64url') }
            : {}
        const rules = rulesOf({ ...fields, ...made }, NEW_USER)
        const answer = await editAccess(
          services,
          exchange,
          { do: 'add-user', name, rules },
          timeout,
        )
        exchange.sendJson(201, { ...answer, ...made })
      },
    }),
    route({
      method: 'PATCH',
      path: '/v1/users/{name}',
      summary: "Changes a user's grants, password or limits, atomically",
      parameters,
      needsBody: true,
      body: { [JSON_TYPE]: USER_CHANGE },
      answers: { 200: CHANGED, 409: { doc: 'There is no such user.' } },
      async run(exchange, { timeout }) {
        const fields = await fieldsIn(exchange, '{"grant": [{"kind": "read", "prefix": "a/"}]}')
        const rules = rulesOf(fields, USER_CHANGE)
        const edit = { do: 'change-user', name: userIn(exchange), rules } as const
        exchange.sendJson(200, await editAccess(services, exchange, edit, timeout))
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/users/{name}',
      summary: 'Removes a user, which also ends its tokens',
      parameters,
      answers: { 200: CHANGED },
      async run(exchange, { timeout }) {
        const edit = { do: 'remove-users', names: [userIn(exchange)] } as const
        exchange.sendJson(200, await editAccess(services, exchange, edit, timeout))
      },
    }),
    route({
      method: 'GET',
      path: '/v1/refusals',
      summary: 'Returns the latest refusals and failed logins of all live members',
      parameters: {},
      answers: { 200: { doc: 'The newest first.', content: { [JSON_TYPE]: REFUSALS } } },
      async run(exchange) {
        exchange.sendJson(200, { refusals: await call('refusals', exchange) })
      },
    }),
  ]
}

const USERS = {
  type: 'object',
  required: ['epoch', 'users', 'revoked', 'tls'],
  properties: {
    epoch: COUNT,
    users: { type: 'array', items: USER },
    revoked: { type: 'array', items: TEXT, description: 'The ids of revoked tokens.' },
    tls: { enum: ['optional', 'required'] },
  },
} as const
const REFUSAL = {
  type: 'object',
  required: ['atMs', 'firstMs', 'count', 'node', 'event', 'user', 'protocol', 'remote', 'what'],
  properties: {
    atMs: COUNT,
    firstMs: COUNT,
    count: COUNT,
    node: TEXT,
    event: { enum: ['login', 'refusal'] },
    user: { ...TEXT, description: 'Empty if a failed login names no existing user.' },
    tokenId: TEXT,
    protocol: TEXT,
    remote: TEXT,
    what: { ...TEXT, description: 'The command, route or call; or the method of a login.' },
    key: TEXT,
    need: { ...TEXT, description: 'The permission that was missing.' },
    outcome: { ...TEXT, description: 'The error code.' },
  },
} as const
const REFUSALS = {
  type: 'object',
  required: ['refusals'],
  properties: { refusals: { type: 'array', items: REFUSAL } },
} as const

const DEFAULT_LIFE_MS = 86_400_000
const TOKEN = {
  type: 'object',
  required: ['token', 'id', 'user', 'expiresAtMs'],
  properties: { token: TEXT, id: TEXT, user: TEXT, expiresAtMs: { type: 'integer' } },
} as const

export function tokenRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  return [
    route({
      method: 'POST',
      path: '/v1/tokens',
      summary: 'Issues a token',
      parameters: {
        ttl: { type: 'duration', doc: 'How long the token lives, such as 30d. Default 1d.' },
        user: { type: 'text', doc: "Default: the caller. Others need the permission 'users'." },
      },
      answers: {
        201: { doc: 'The token.', content: { 'application/json': TOKEN } },
        403: { doc: 'The caller has logged in with a token, or may not act for this user.' },
      },
      async run(exchange, { ttl: ttlMs = DEFAULT_LIFE_MS, user }) {
        // A body is refused: if an expiry in it were ignored, the token might live too long.
        if (exchange.bodyBytes !== 0) throw invalid('this path takes no body: use ?ttl=1h')
        const deadlineMs = services.deadlineMs(undefined)
        const token = await node.call('token', { user, ttlMs }, deadlineMs, exchange.login)
        exchange.sendJson(201, token)
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/tokens/{id}',
      summary: 'Revokes a token, and all that were narrowed from it',
      parameters: { timeout: TIMEOUT },
      answers: { 200: CHANGED },
      async run(exchange, { timeout }) {
        const edit = { do: 'revoke-token', id: exchange.pathVariables.id ?? '' } as const
        exchange.sendJson(200, await editAccess(services, exchange, edit, timeout))
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/users/{name}/tokens',
      summary: 'Revokes all tokens that were issued to a user so far',
      parameters: { timeout: TIMEOUT },
      answers: { 200: CHANGED, 409: { doc: 'There is no such user.' } },
      async run(exchange, { timeout }) {
        const rules = [{ do: 'revoke-tokens' }] as const
        const edit = { do: 'change-user', name: userIn(exchange), rules } as const
        exchange.sendJson(200, await editAccess(services, exchange, edit, timeout))
      },
    }),
  ]
}
