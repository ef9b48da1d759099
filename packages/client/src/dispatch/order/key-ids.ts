import {
  isKeyspaceKey,
  keyHash,
  keyspaceIdOfKey,
  MessageType,
  type TransactionParams,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../../connection/cluster-view'
import type { Body } from '../../connection/request'
import type { Operation } from '../operation'

/** Gives keys the numbers by which `KeyOrder` knows them. Pure. */

// Each use of an import calls a getter, and every call tests its type many times.
const { CALL } = MessageType

export function transactionOf(body: Body): TransactionParams | undefined {
  if (body.type !== CALL || body.method !== 'transaction') return undefined
  return body.params as TransactionParams
}

/** A key's id has 32 bits. Two keys with the same id merely wait for each other. */
export function keyId(hash: number, keyspace = ''): number {
  let id = hash | 0
  for (let i = 0; i < keyspace.length; i++) id = (Math.imul(id, 31) + keyspace.charCodeAt(i)) | 0
  return id
}

/** The id of a key that includes its keyspace's prefix, as the keys of transactions do. */
export function idOfWholeKey(whole: Buffer, view: ClusterView | undefined): number {
  if (!isKeyspaceKey(whole)) return keyId(keyHash(whole, 0, whole.length))
  const [key, id] = [withoutKeyspace(whole), keyspaceIdOfKey(whole)]
  const keyspace = view?.map.keyspaces?.find((each) => each.id === id)
  return keyId(keyHash(key, 0, key.length), keyspace?.name)
}

/** The key id of a request that has not been dispatched yet. */
export function keyIdOf(operation: Operation, view: ClusterView | undefined): number {
  const { binding, hash, isSerial } = operation
  return isSerial && !binding
    ? idOfWholeKey(operation.routedKey!, view)
    : keyId(hash, binding?.name)
}
