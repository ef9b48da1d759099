import {
  DEFAULT_KEYSPACE,
  EVERY_KEYSPACE,
  GRANT_KINDS,
  type Grant,
  invalid,
  isKeyspaceGrant,
  isPrivilege,
  isTableGrant,
  partsOfKind,
  RoleGraph,
  type UserInfo,
} from '@cassiopeia/protocol'
import { renderGrant, renderGrants, renderWhoami, userToJson, whoamiToJson } from '../output/access'
import { renderValue } from '../output/value'
import type { VerbCall, VerbOutcome } from '../verbs/verb'
import { reportChange } from './changes'

export async function showWhoami({ connect, request, print }: VerbCall): Promise<VerbOutcome> {
  const whoami = await (await connect()).access.whoami(request)
  await print(renderWhoami(whoami), whoamiToJson(whoami))
  return 'found'
}

export async function runGrant(call: VerbCall): Promise<VerbOutcome> {
  const { name, grant } = parseGrant(call)
  const answer = await (await call.connect()).access.grant(name, grant, call.request)
  await reportChange(call, `${name} has the grant ${renderGrant(grant)}`, answer)
  if (grant.prefix.at(-1) === '*'.charCodeAt(0)) {
    call.note('warning: a prefix is no pattern. This grant covers only names that have the * too.')
  }
  return 'found'
}

export async function runRevoke(call: VerbCall): Promise<VerbOutcome> {
  const { name, grant } = parseGrant(call)
  const { access } = await call.connect()
  // List the grants first: a retried revoke may report no change although it removed the grant.
  const graph = new RoleGraph((await access.users(call.request)).users)
  const user = graph.find(name)
  const answer = await access.revoke(name, grant, call.request)
  const kept = user?.grants.filter((each) => !isRevoked(each, grant)) ?? []
  if (answer.changed === 0 && kept.length === (user?.grants.length ?? 0)) {
    const text = `nothing was changed: ${name} has no grant ${renderGrant(grant)}`
    const grants = user === undefined ? [] : userToJson(user).grants
    await call.print(`${text}\nits grants: ${renderGrants(kept)}`, { ...answer, grants })
    return 'missing'
  }
  await reportChange(call, `${name} has lost the grant ${renderGrant(grant)}`, answer)
  const wider = kept.filter((own) => graph.expand([own]).some((each) => covers(each, grant)))
  if (wider.length > 0) call.note(`warning: ${name} still has ${renderGrants(wider)}`)
  return 'found'
}

function parseGrant({ input }: VerbCall): { name: UserInfo['name']; grant: Grant } {
  const [name, given, prefix] = input.operands
  const kind = GRANT_KINDS.find((each) => each === String(given).toLowerCase())
  if (kind === undefined) {
    throw invalid(
      `KIND must be one of ${GRANT_KINDS.join(', ')}, not ${renderValue(given)}`,
      `The user comes first, as in: cassio ${input.verb.name} ryan write orders/`,
    )
  }
  if (isPrivilege(kind) && prefix !== undefined) throw invalid(`${kind} takes no PREFIX`)
  if (kind === 'role' && prefix === undefined) throw invalid('role needs the name of a role')
  if (isTableGrant(kind) && prefix === undefined) {
    throw invalid(`${kind} needs the name of a table; '' covers all tables of the keyspace`)
  }
  if (!isPrivilege(kind) && prefix === undefined) {
    throw invalid(`${kind} needs a PREFIX, such as orders/; '' covers everything`)
  }
  const keyspace = input.text('keyspace') ?? DEFAULT_KEYSPACE
  const place = keyspace === DEFAULT_KEYSPACE ? {} : { keyspace }
  if (!isKeyspaceGrant(kind) && 'keyspace' in place) throw invalid(`${kind} belongs to no keyspace`)
  return { name: String(name), grant: { kind, prefix: Buffer.from(prefix ?? ''), ...place } }
}

/** Whether revoking `b` takes `a`, or a part of it. */
function isRevoked(a: Grant, b: Grant): boolean {
  return sharesKind(a, b) && a.keyspace === b.keyspace && a.prefix.equals(b.prefix)
}

function sharesKind(a: Grant, b: Grant): boolean {
  return partsOfKind(a.kind).some((kind) => partsOfKind(b.kind).includes(kind))
}

/** Whether `wide` allows what `narrow` does. */
function covers(wide: Grant, narrow: Grant): boolean {
  const hasKeyspace =
    wide.keyspace === narrow.keyspace ||
    wide.keyspaceId === EVERY_KEYSPACE ||
    wide.kind === 'backup'
  if (isTableGrant(narrow.kind) || narrow.kind === 'role') {
    if (wide.kind === 'backup') return narrow.kind === 'read-table'
    const hasName = wide.prefix.length === 0 || wide.prefix.equals(narrow.prefix)
    return sharesKind(wide, narrow) && hasKeyspace && hasName
  }
  const hasKind =
    wide.kind === narrow.kind ||
    (wide.kind === 'write' && (narrow.kind === 'read' || narrow.kind === 'write-only')) ||
    (wide.kind === 'members' && narrow.kind === 'metrics') ||
    (wide.kind === 'backup' && (narrow.kind === 'metrics' || narrow.kind === 'read'))
  return hasKind && hasKeyspace && wide.prefix.equals(narrow.prefix.subarray(0, wide.prefix.length))
}
