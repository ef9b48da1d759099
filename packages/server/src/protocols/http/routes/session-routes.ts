import type { ClientKeyspace, Login } from '@cassiopeia/kv'
import { type AccessAnswer, CassioError, invalid, keyNotation } from '@cassiopeia/protocol'
import { credentialsIn, type HttpCredentials } from '../exchange/credentials'
import type { Exchange } from '../exchange/exchange'
import { parseObject } from '../exchange/json-body'
import { isAboutSecret, isUnauthorized, Logins, originIn } from '../exchange/logins'
import { type Route, route } from '../exchange/route'
import type { HttpServices } from '../exchange/services'
import { LOGIN_MS, sessionToken } from './session-token'

/** The maximum size of a login request's body. The longest token fits. */
const BODY_BYTES_MAX = 8_192
const JSON_TYPE = 'application/json'
const TEXT = { type: 'string' } as const
const PREFIXES = { type: 'array', items: { description: 'Text, or {"$bytes": BASE64}.' } } as const
const SESSION = {
  type: 'object',
  required: ['rights', 'hasSecret'],
  properties: {
    rights: {
      enum: ['none', 'read', 'write'],
      description: 'none: not logged in. write: the caller may change some keys, or files.',
    },
    hasSecret: {
      type: 'boolean',
      description:
        'Whether the cluster has a secret. Without one, everyone on this machine may write.',
    },
    user: TEXT,
    method: { enum: ['none', 'secret', 'password', 'certificate', 'token', 'http-token'] },
    tokenId: TEXT,
    expiresAtMs: { type: 'integer', description: "When a user's token expires." },
    read: { ...PREFIXES, description: 'The prefixes of the keys that the caller may read.' },
    write: { ...PREFIXES, description: 'The prefixes of the keys that the caller may change.' },
    abilities: {
      type: 'array',
      items: { enum: ['read-files', 'write-files', 'metrics', 'members', 'users', 'backup'] },
    },
    readsTables: { const: true, description: 'Present if the caller may read some CQL table.' },
    keyspaces: {
      type: 'array',
      description: 'The same prefixes for each other keyspace in which the caller has any.',
      items: { type: 'object', properties: { name: TEXT, read: PREFIXES, write: PREFIXES } },
    },
  },
} as const

/**
 * The login for browsers. A client that sends a password, a token or the secret gets a cookie that
 * scripts cannot read and other sites cannot use. The cookie contains a token, so all nodes accept
 * it.
 */
export function sessionRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const { access } = node
  const logins = new Logins(node)

  async function logIn(exchange: Exchange, credentials: HttpCredentials): Promise<Login> {
    try {
      return await access.logIn(credentials, originIn(exchange))
    } catch (error) {
      if (!isAboutSecret(error, credentials)) throw error
      const space = logins.spaceInSecret(String(credentials.password))
      const message =
        space === undefined
          ? 'this is neither the secret of the cluster nor a valid token'
          : `the white space is wrong: the secret of the cluster ${space}`
      throw new CassioError('CASSIO_UNAUTHORIZED', message)
    }
  }

  /**
   * Revokes the session of the request's cookie.
   * @returns why a copy of the cookie may still be accepted; undefined after a confirmed
   * revocation, or if there is no session to revoke.
   */
  async function endSession(exchange: Exchange): Promise<string | undefined> {
    const { cookie } = exchange.request.headers
    const credentials = credentialsIn({ cookie }, logins.cookieNames)
    if (credentials === undefined) return undefined
    try {
      const login = await access.logIn(credentials, originIn(exchange))
      if (login.sessionId === undefined) return undefined
      const edit = { do: 'revoke-token', id: login.sessionId }
      const answer = await node.call('access', edit, services.deadlineMs(undefined), login)
      const { pending } = answer as AccessAnswer
      return pending.length === 0 ? undefined : `${pending.join(', ')} did not confirm the logout`
    } catch (error) {
      if (!(error instanceof CassioError)) throw error
      return isUnauthorized(error) ? undefined : error.message
    }
  }

  /**
   * Returns Set-Cookie values. There is one cookie for each cluster secret that the node accepts.
   * The cookie for the node's own secret is set to `token`, if given. All others are deleted.
   */
  function cookies({ session }: Exchange, token?: string): readonly string[] {
    const secure = session.connection.channel === undefined ? '' : ' Secure;'
    return logins.cookieNames.map((name, i) => {
      const value =
        i === 0 && token !== undefined ? `${token}; Max-Age=${LOGIN_MS / 1_000}` : '; Max-Age=0'
      return `${name}=${value}; Path=/;${secure} HttpOnly; SameSite=Strict`
    })
  }

  return [
    route({
      method: 'GET',
      path: '/v1/session',
      summary: 'Returns who the caller is, and what it may do',
      parameters: {},
      answers: { 200: { doc: 'The login, if any.', content: { [JSON_TYPE]: SESSION } } },
      async run(exchange) {
        let login: Login | undefined
        try {
          login = await logins.find(exchange)
        } catch (error) {
          if (!isUnauthorized(error)) throw error
        }
        exchange.sendJson(200, sessionOf(login, node.keyspace))
      },
    }),
    route({
      method: 'POST',
      path: '/v1/session',
      summary: 'Logs a browser in',
      parameters: {},
      needsBody: true,
      body: {
        [JSON_TYPE]: {
          type: 'object',
          anyOf: [{ required: ['secret'] }, { required: ['password'] }],
          properties: {
            user: TEXT,
            password: TEXT,
            secret: { ...TEXT, description: 'The secret or a token, instead of the other two.' },
          },
        },
      },
      answers: {
        200: {
          doc: 'The browser is logged in, with a cookie that lives for 12 hours.',
          content: { [JSON_TYPE]: SESSION },
        },
        401: { doc: 'The password, token or secret is wrong.' },
      },
      async run(exchange) {
        const credentials = parseLogin(await exchange.body(BODY_BYTES_MAX))
        if (!access.hasSecret) {
          exchange.sendJson(200, sessionOf(access.rootLogin(originIn(exchange)), node.keyspace))
          return
        }
        const given = await logIn(exchange, credentials)
        const token = sessionToken(node, given, String(credentials.password))
        // The answer describes what the cookie allows.
        const login = await access.logIn({ password: token }, originIn(exchange))
        exchange.sendJson(200, sessionOf(login, node.keyspace), {
          'Set-Cookie': cookies(exchange, token),
        })
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/session',
      summary: 'Logs a browser out, and ends the token of its cookie on all nodes',
      parameters: {},
      answers: {
        200: {
          doc: 'The cookie was deleted, but a copy of it may still be accepted.',
          content: {
            [JSON_TYPE]: { type: 'object', required: ['warning'], properties: { warning: TEXT } },
          },
        },
        204: { doc: 'The cookie was deleted.' },
      },
      async run(exchange) {
        const reason = await endSession(exchange)
        const headers = access.hasSecret ? { 'Set-Cookie': cookies(exchange) } : {}
        const warning = `a copy of the cookie may be accepted for up to 12 hours: ${reason}`
        if (reason === undefined) exchange.send(204, headers)
        else exchange.sendJson(200, { warning }, headers)
      },
    }),
  ]
}

function sessionOf(login: Login | undefined, defaultKeyspace: ClientKeyspace): object {
  if (login === undefined) return { rights: 'none', hasSecret: true }
  const { user, method, tokenId, expiresAtMs, read, write, abilities } = login.whoami()
  const keyspaces = defaultKeyspace
    .all()
    .slice(1)
    .map(({ id, name }) => ({ name, ...login.permissions.inKeyspace(id).list }))
    .filter((each) => each.read.length > 0 || each.write.length > 0)
  const mayWrite = [{ write }, ...keyspaces].some((each) => each.write.length > 0)
  return {
    rights: mayWrite || abilities.includes('write-files') ? 'write' : 'read',
    hasSecret: method !== 'none',
    user,
    method,
    tokenId,
    expiresAtMs,
    read: read.map(keyNotation),
    write: write.map(keyNotation),
    abilities,
    readsTables: login.permissions.readsTables || undefined,
    keyspaces:
      keyspaces.length === 0
        ? undefined
        : keyspaces.map((each) => ({
            name: each.name,
            read: each.read.map(keyNotation),
            write: each.write.map(keyNotation),
          })),
  }
}

const LOGIN = '{"user": "...", "password": "..."} or {"secret": "..."}'

function parseLogin(body: Buffer): HttpCredentials {
  const { secret, user = '', password } = parseObject(body, LOGIN)
  if (typeof secret === 'string') return { password: secret }
  if (typeof user !== 'string' || typeof password !== 'string') {
    throw invalid(`a login must be ${LOGIN}`)
  }
  return { user: user === '' ? undefined : user, password }
}
