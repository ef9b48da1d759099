import { CassioError, checkNotColocated } from '@cassiopeia/protocol'
import type { Login } from './login'
import { CALL_NEEDS } from './needs/calls'
import type { KeyNeed } from './needs/need'
import { REDIS_NEEDS } from './needs/redis'

type Fields = Readonly<Record<string, unknown>>

/**
 * Checks a client's control call against the table of needs. Scans and watches are not refused
 * here: they are limited to the readable keys where they are served.
 * @throws CassioError as `Login.check`; CASSIO_INVALID for a method without an entry, and for a
 *   colocated key, which not even the root user may name.
 */
export function checkCall(login: Login, method: string, params: unknown): void {
  const { key, command, action, reads, writes } = (params ?? {}) as Fields
  if (key instanceof Uint8Array) checkNotColocated(key)
  for (const list of [reads, writes]) {
    for (const each of listOf(list))
      if (each?.key instanceof Uint8Array) checkNotColocated(each.key)
  }
  if (login.isUnchecked) return
  const need = Object.hasOwn(CALL_NEEDS, method) ? CALL_NEEDS[method as 'get'] : 'peer'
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
  } else if (method === 'scan' || method === 'scan-by-key' || method === 'watch') {
    login.check('login', method)
  } else if (need === 'read' || need === 'write' || need === 'update') {
    checkKey(need, key)
  } else if (method === 'keyspaces' && action === 'list') {
    login.check('login', method)
  } else if (method === 'access') {
    // `AccessCalls` checks the permission when it has read the edit.
    login.check('login', method)
  } else {
    const isProgress = (method === 'members' || method === 'repair') && action === 'progress'
    login.check(isProgress ? 'metrics' : need, method)
  }
}

function listOf(given: unknown): readonly (Fields | undefined)[] {
  return Array.isArray(given) ? given : []
}
