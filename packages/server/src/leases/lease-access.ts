import type { Login } from '../access/login'
import { keysOf, type LeaseRecord, type LeaseRun } from './lease-record'

/**
 * A lease belongs to the callers that may write all of its keys. While it has none, it belongs to
 * the user that took it. Only they may take it over, keep it alive, release it or see it in a list.
 */
export function mayUseRun({ permissions, user }: Login, run: LeaseRun): boolean {
  if (permissions.isRoot) return true
  if (run.keys.length === 0) return run.user === user && !permissions.write.isEmpty
  return keysOf(run).every((key) => permissions.mayWrite(key))
}

export function mayUseLease(login: Login, record: LeaseRecord): boolean {
  const isVoid = ({ state, keys }: LeaseRun) => state !== 'held' && keys.length === 0
  return record.every((run) => isVoid(run) || mayUseRun(login, run))
}

/** Records a refusal. It names no key, because the caller may not know the lease's keys. */
export function refuseLease(login: Login, name: string): Error {
  return login.refuse('write', `each key of the lease ${JSON.stringify(name)}`)
}
