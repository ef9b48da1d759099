import type { TokenInfo, TokenLimits } from '@cassiopeia/client'
import { formatTime } from '@cassiopeia/env'
import {
  type AuditEntry,
  formatDuration,
  type Grant,
  isPrivilege,
  type LoginMethod,
  type UserInfo,
  type UserLimits,
  type Whoami,
} from '@cassiopeia/protocol'
import { textOrBytes } from '../shell/parse'
import type { Style } from './style'
import { renderTable } from './table'
import { renderMessage, renderValue, toJson } from './value'

/** Formats users, their grants, tokens and refusals. Pure. */

export function renderUsers(users: readonly UserInfo[], style: Style): string {
  if (users.length === 0) return 'there are no users; add one with: cassio users add NAME'
  const hasLimits = users.some(({ limits }) => limits !== undefined)
  const rows = users.map(
    ({ name, isEnabled, passwords, byCertificate, grants, withheld, limits }) => {
      const ways = [
        ...(passwords === 0 ? [] : [passwords === 1 ? 'password' : `${passwords} passwords`]),
        ...(byCertificate ? ['certificate'] : []),
      ]
      const without =
        withheld.length === 0 ? '' : ` (withheld by Redis rules: ${withheld.join(', ')})`
      return [
        name,
        isEnabled ? 'enabled' : style.red('disabled'),
        ways.join(', ') || (isEnabled ? 'tokens only' : 'none'),
        ...(hasLimits ? [limits === undefined ? 'none' : renderLimits(limits)] : []),
        renderGrants(grants) + without,
      ]
    },
  )
  const titles = ['USER', 'STATE', 'LOGIN', ...(hasLimits ? ['LIMITS PER NODE'] : []), 'GRANTS']
  return renderTable(titled(...titles), rows, style)
}

export function renderLimits({ connections, requestsPerSecond }: UserLimits): string {
  const text = (count: number | undefined, unit: string) =>
    count === undefined ? [] : [`${unit} ${count || 'unlimited'}`]
  return [...text(connections, 'connections'), ...text(requestsPerSecond, 'requests/s')].join(', ')
}

export function renderGrants(grants: readonly Grant[]): string {
  return grants.map(renderGrant).join(', ') || 'none'
}

/** Formats a grant as the user would type it after `grant NAME`. */
export function renderGrant({ kind, prefix, keyspace }: Grant): string {
  if (isPrivilege(kind)) return kind
  const place = keyspace === '*' ? "'*'" : keyspace
  return `${kind} ${renderPrefix(prefix)}${place ? ` --keyspace ${place}` : ''}`
}

function renderPrefix(prefix: Buffer): string {
  const data = textOrBytes(prefix)
  if (data.length === 0) return "''"
  return typeof data === 'string' && /^[\w./:@%+=][\w./:@%+=-]*$/.test(data)
    ? data
    : renderValue(data)
}

export function userToJson(user: UserInfo) {
  const grants = user.grants.map(({ kind, prefix, keyspace }) => {
    return isPrivilege(kind)
      ? { kind }
      : { kind, prefix: prefixToJson(prefix), ...(keyspace && { keyspace }) }
  })
  return { ...user, grants }
}

const METHODS: Readonly<Record<LoginMethod, string>> = Object.freeze({
  none: 'none: the cluster has no secret',
  secret: "the cluster's secret",
  password: 'password',
  certificate: 'client certificate',
  token: 'token',
  'http-token': 'token for HTTP',
})

export function renderWhoami(whoami: Whoami): string {
  const { user, method, isRoot, tokenId, expiresAtMs, abilities } = whoami
  const prefixes = (['read', 'write', 'subscribe', 'publish'] as const).flatMap((kind) => {
    return whoami[kind].map((prefix) => `${kind} ${renderPrefix(prefix)}`)
  })
  for (const keyspace of whoami.keyspaces ?? []) {
    const place = keyspace.name === '*' ? 'all keyspaces' : keyspace.name
    for (const kind of ['read', 'write'] as const) {
      prefixes.push(...keyspace[kind].map((each) => `${kind} ${renderPrefix(each)} in ${place}`))
    }
  }
  for (const { kind, table, keyspace } of whoami.tables ?? []) {
    prefixes.push(`${kind} ${table || "''"} in ${keyspace === '*' ? 'all keyspaces' : keyspace}`)
  }
  const token = tokenId === undefined ? '' : ` ${tokenId}, until ${formatTime(expiresAtMs!)}`
  return renderFields([
    ['user', user],
    ['login', METHODS[method] + token],
    ['may', isRoot ? 'do everything' : [...prefixes, ...abilities].join(', ') || 'nothing'],
  ])
}

export function whoamiToJson(whoami: Whoami): unknown {
  return {
    ...whoami,
    read: whoami.read.map(prefixToJson),
    write: whoami.write.map(prefixToJson),
    subscribe: whoami.subscribe.map(prefixToJson),
    publish: whoami.publish.map(prefixToJson),
    keyspaces: whoami.keyspaces?.map(({ name, read, write }) => ({
      name,
      read: read.map(prefixToJson),
      write: write.map(prefixToJson),
    })),
  }
}

export function renderToken(token: TokenInfo, nowMs: number): string {
  const leftMs = token.expiresAtMs - nowMs
  const left = leftMs > 0 ? `in ${formatDuration(leftMs)}` : 'expired'
  return renderFields([
    ['id', token.id],
    ['user', token.user],
    ['issued', formatTime(token.issuedMs)],
    ['expires', `${formatTime(token.expiresAtMs)} (${left})`],
    ['limits', token.limits.map(renderLimit).join(', ') || 'none'],
  ])
}

function renderLimit({ prefix, keyspace, expiresAtMs, from, certificate }: TokenLimits): string {
  if (keyspace !== undefined) return `keyspace ${keyspace}`
  if (prefix !== undefined) return `prefix ${renderPrefix(Buffer.from(prefix))}`
  if (expiresAtMs !== undefined) return `until ${formatTime(expiresAtMs)}`
  if (from !== undefined) return `from ${from}`
  return certificate === undefined ? 'read-only' : `certificate ${certificate}`
}

export function tokenToJson({ id, user, issuedMs, expiresAtMs, limits }: TokenInfo): object {
  return {
    id,
    user,
    issued: formatTime(issuedMs),
    expires: formatTime(expiresAtMs),
    limits: limits.map((limit) => {
      const { prefix } = limit
      return prefix === undefined ? limit : { prefix: prefixToJson(Buffer.from(prefix)) }
    }),
  }
}

export function renderRefusals(refusals: readonly AuditEntry[], style: Style): string {
  if (refusals.length === 0) return 'no request or login was refused since the nodes started'
  const rows = refusals.map((entry) => {
    const { atMs, count, user, remote, protocol, event, what, need, key, keyspace } = entry
    const target = key === undefined ? '' : ` for "${key}"${keyspace ? ` in ${keyspace}` : ''}`
    const lack = need === undefined ? `reached its ${what}` : `${what} needs ${need}${target}`
    const reason = entry.reason ?? (event === 'login' ? `login by ${what} failed` : lack)
    const cells = [formatTime(atMs), String(count), user || '-', remote, protocol, reason]
    return cells.map((cell) => renderMessage(cell).replace(/[\n\t]/g, ' '))
  })
  return renderTable(titled('LAST', 'TIMES', 'USER', 'FROM', 'BY', 'REASON'), rows, style)
}

function prefixToJson(prefix: Buffer): unknown {
  return toJson(textOrBytes(prefix))
}

function renderFields(fields: readonly (readonly [string, string])[]): string {
  const width = Math.max(...fields.map(([name]) => name.length))
  return fields.map(([name, text]) => `${name.padEnd(width)}  ${text}`).join('\n')
}

function titled(...titles: string[]): { title: string }[] {
  return titles.map((title) => ({ title }))
}
