import { CassioError, checkNotColocated } from '@cassiopeia/protocol'
import type { Login } from './login'
import type { KeyNeed, Need } from './needs/need'
import { REDIS_NEEDS } from './needs/redis'

type Fields = Readonly<Record<string, unknown>>

/**
 * Calls for which `checkCall` requires only a login. Scans and watches are later filtered to the
 * keys that the caller may read. The call `access` is checked by `AccessCalls`.
 */
const CHECKED_LATER: ReadonlySet<string> = new Set(['scan', 'scan-by-key', 'watch', 'access'])

/**
 * Checks that the caller has the permission that a call needs.
 * @throws CassioError as `Login.check`. CASSIO_INVALID for a call that only nodes may make,
 * and for a colocated (internal) key, which not even the root user may name.
 */
export function checkCall(
  login: Login,
  method: string,
  need: Need | 'peer',
  params: unknown,
): void {
  const { key, command, action, reads, writes } = (params ?? {}) as Fields
  for (const each of keysOfCall(params)) checkNotColocated(each)
  if (login.isUnchecked) return
  if (need === 'peer') {
    if (login.permissions.isRoot) return
    throw new CassioError('CASSIO_INVALID', `there is no method ${JSON.stringify(method)}`)
  }
  const checkKey = (keyNeed: KeyNeed, given: unknown): void => {
    if (given instanceof Uint8Array) login.checkKey(keyNeed, method, given)
    else if (!login.permissions.isRoot) {
      throw new CassioError('CASSIO_INVALID', 'the request names no key')
    }
  }
  if (method === 'transaction') {
    for (const each of listOf(reads)) checkKey('read', each?.key)
    for (const each of listOf(writes)) checkKey('write', each?.key)
  } else if (method === 'serial' && (command as Fields | undefined)?.do === 'get') {
    checkKey('read', key)
  } else if (method === 'serial' && (command as Fields | undefined)?.do === 'collection') {
    checkKey(REDIS_NEEDS[String((command as Fields).name)] === 'write' ? 'write' : 'update', key)
  } else if (CHECKED_LATER.has(method) || (method === 'keyspaces' && action === 'list')) {
    login.check('login', method)
  } else if (need === 'read' || need === 'write' || need === 'update') {
    checkKey(need, key)
  } else {
    const isProgress = (method === 'members' || method === 'repair') && action === 'progress'
    login.check(isProgress ? 'metrics' : need, method)
  }
}

export function keysOfCall(params: unknown): Uint8Array[] {
  const { key, reads, writes } = (params ?? {}) as Fields
  const keys = key instanceof Uint8Array ? [key] : []
  for (const list of [reads, writes]) {
    for (const each of listOf(list)) if (each?.key instanceof Uint8Array) keys.push(each.key)
  }
  return keys
}

function listOf(given: unknown): readonly (Fields | undefined)[] {
  return Array.isArray(given) ? given : []
}
