import {
  isKeyspaceKey,
  keyHash,
  keyspaceIdOfKey,
  MessageType,
  type SerialCommand,
  type SerialParams,
  type TransactionParams,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../../connection/cluster-view'
import type { Body } from '../../connection/request'
import type { Operation } from '../operation'

/** Says which requests keep their order, and on which keys. Pure. */

// Each use of an import calls a getter, and every call tests its type many times.
const { CALL, PUT } = MessageType

export type KeyUse = 'read' | 'write' | 'none'

export function useOf(body: Body): KeyUse {
  if (body.type !== CALL) return body.type === PUT ? 'write' : 'read'
  switch (commandOf(body)?.do ?? body.method) {
    case 'get':
    case 'items':
    case 'collection-read':
      return 'read'
    // Locks and leases order their own requests, and their heartbeats must never wait.
    case 'line':
    case 'check':
    case 'outcome':
      return 'none'
    case 'stage':
      return (body.params as { readonly do: string }).do === 'commit' ? 'write' : 'none'
    case 'transaction':
      return body.isOnce ? 'write' : 'none'
    default:
      return body.method === 'serial' || body.method === 'touch' ? 'write' : 'none'
  }
}

export function commandOf(body: Body): SerialCommand | undefined {
  if (body.type !== CALL || body.method !== 'serial') return undefined
  return (body.params as SerialParams).command
}

export function transactionOf(body: Body): TransactionParams | undefined {
  if (body.type !== CALL || body.method !== 'transaction') return undefined
  return body.params as TransactionParams
}

/** A key's lane, as a 32-bit number. Two keys with the same number merely wait for each other. */
export function laneId(hash: number, keyspace = ''): number {
  let id = hash | 0
  for (let i = 0; i < keyspace.length; i++) id = (Math.imul(id, 31) + keyspace.charCodeAt(i)) | 0
  return id
}

/** The lane of a key that includes its keyspace's prefix, as the keys of transactions do. */
export function laneOfKey(whole: Buffer, view: ClusterView | undefined): number {
  if (!isKeyspaceKey(whole)) return laneId(keyHash(whole, 0, whole.length))
  const [key, id] = [withoutKeyspace(whole), keyspaceIdOfKey(whole)]
  const keyspace = view?.map.keyspaces?.find((each) => each.id === id)
  return laneId(keyHash(key, 0, key.length), keyspace?.name)
}

/** The lane of a request on one key, which has not been dispatched yet. */
export function laneOfRequest(operation: Operation, view: ClusterView | undefined): number {
  const { binding, hash, isSerial } = operation
  return isSerial && !binding ? laneOfKey(operation.routedKey!, view) : laneId(hash, binding?.name)
}
