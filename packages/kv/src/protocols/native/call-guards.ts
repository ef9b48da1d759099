import { isBeatOrLeave, isKeyspaceId, keyspaceIdOfKey } from '@cassiopeia/protocol'
import { checkCall, keysOfCall } from '../../cluster/access/check-call'
import type { Login } from '../../cluster/access/login'
import type { KeyspaceRules } from '../../replication/coordinator/keyspace-rules'
import type { CallRow } from '../../services/keys/call-table'
import type { NodeContext } from '../../services/keys/node-context'
import { checkRequest, type KeyUse } from '../../services/keys/request-guards'

/**
 * Whether a call is served even above its user's rate limit. Without these calls a client would
 * lose its leases, its locks or its cluster map, or could not free what it holds.
 */
export function isUnrefused(row: CallRow | undefined, method: string, params: unknown): boolean {
  if (method !== 'serial') return row?.isRateExempt === true
  const command = Object(Object(params).command) as { do?: unknown; edit?: unknown }
  return command.do === 'line' && Buffer.isBuffer(command.edit) && isBeatOrLeave(command.edit)
}

/**
 * Checks the keyspaces and permissions of a call, a GET or a PUT, with `checkRequest`. The
 * request's parameters are validated later.
 * @param epoch The epoch of the client's cluster map, if the client has one.
 */
export function guardCall(
  node: NodeContext,
  login: Login,
  method: string,
  params: unknown,
  epoch: number | undefined,
): void {
  const keyspace = { check: () => checkKeyspaces(node.coordinator.shared.keyspaces, params, epoch) }
  const { callTable } = node
  const use = callTable.rowOf(method)?.isAboutNode === true ? 'none' : useOf(method, params)
  checkRequest(node, use, keyspace, () =>
    checkCall(login, method, callTable.needOf(method), params),
  )
}

/** Checks the keyspaces that a call names. @throws CassioError CASSIO_NO_KEYSPACE. */
export function checkKeyspaces(rules: KeyspaceRules, params: unknown, epoch?: number): void {
  for (const key of keysOfCall(params)) rules.check(key, epoch)
  const { keyspace, prefix, filter } = Object(params)
  const bytes: unknown = prefix ?? filter?.prefix ?? filter?.key
  const id: unknown = bytes instanceof Uint8Array ? keyspaceIdOfKey(bytes) : keyspace
  const refusal = isKeyspaceId(id) ? rules.refusalById(id, epoch) : undefined
  if (refusal !== undefined) throw refusal
}

/** Returns a promise if a call may write with a default TTL, and needs a confirmation first. */
export function untilTtlConfirmation(
  { ttlConfirmation, coordinator }: NodeContext,
  method: string,
  params: unknown,
  deadlineMs: number,
): Promise<unknown> | undefined {
  const hasKeyspaces = coordinator.shared.keyspaces.epoch > 0
  if (!hasKeyspaces || method === 'touch' || useOf(method, params) !== 'write') return undefined
  return ttlConfirmation.waitForKeys(keysOfCall(params), deadlineMs)
}

function useOf(method: string, params: unknown): KeyUse {
  const { command, writes } = Object(params)
  if (method === 'serial')
    return command?.do === 'get' || command?.do === 'check' ? 'read' : 'write'
  if (method === 'transaction') return writes?.length > 0 ? 'write' : 'read'
  return method === 'put' || method === 'touch' || method === 'stage' ? 'write' : 'read'
}
