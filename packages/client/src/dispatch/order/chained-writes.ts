import {
  ABSOLUTE_EXPIRY_FLAG,
  CellFlag,
  ConsistencyLevel,
  cellExpiryMs,
  cellFlags,
  cellKey,
  cellKind,
  cellValue,
  isTombstone,
  MessageType,
  type SerialAnswer,
  type SerialCommand,
} from '@cassiopeia/protocol'
import { publicStamp } from '../../atomic/conditions'
import { KEYSPACE_LEVEL } from '../../call-options'
import type { ClusterView } from '../../connection/cluster-view'
import type { Body } from '../../connection/request'
import { AnswerShape, type WriteReceipt } from '../answers'
import type { Operation } from '../operation'
import { hasTimestamp } from './merged-writes'

/**
 * Lets a plain write at QUORUM travel in a chain of atomic calls. Otherwise a burst that alternates
 * between the two kinds would take a round trip per call.
 */

export function mayChain(write: Operation, view: ClusterView | undefined): boolean {
  const { isWrite, body, askedLevel, binding, groupMax } = write
  if (!isWrite || hasTimestamp(body) || groupMax > 0 || view?.hasDatacenters !== false) return false
  if (askedLevel !== KEYSPACE_LEVEL) return askedLevel === ConsistencyLevel.QUORUM
  return (view.keyspace(binding!.name)?.level ?? 'QUORUM') === 'QUORUM'
}

export function chain(write: Operation, view: ClusterView): void {
  const { body, binding } = write
  const { bytes } = body as { readonly bytes: Buffer }
  const { replicationFactor } = (binding && view.keyspace(binding.name)) ?? view.map
  const params = { key: cellKey(bytes, 0), command: commandFor(bytes), token: '', isPlain: true }
  write.plain = { body, required: (replicationFactor >> 1) + 1 }
  sendAs(write, { type: MessageType.CALL, method: 'serial', params }, AnswerShape.result)
}

/** Undoes `chain` for good. A user may have the grant for plain writes only. */
export function unchain(write: Operation): void {
  sendAs(write, write.plain!.body, AnswerShape.receipt)
  write.plain = undefined
  write.follows = undefined
  write.groupMax = 1
}

export function receiptOf({ stamp }: SerialAnswer, required: number): WriteReceipt {
  return { stamp: publicStamp(stamp), acknowledged: required, required, superseded: false }
}

function sendAs(write: Operation, body: Body, shape: AnswerShape): void {
  write.setBody(body)
  write.shape = shape
  write.binding = write.binding?.copyFor(body)
}

function commandFor(cell: Buffer): SerialCommand {
  if (isTombstone(cell, 0)) return { do: 'del' }
  const flags = cellFlags(cell, 0)
  const value = { bytes: cellValue(cell, 0), kind: cellKind(cell, 0), expiryMs: 0 }
  const isAbsolute = (flags & ABSOLUTE_EXPIRY_FLAG) !== 0
  if ((flags & CellFlag.expires) === 0) {
    return { do: 'set', value: isAbsolute ? { ...value, ttlMs: Number.POSITIVE_INFINITY } : value }
  }
  return {
    do: 'set',
    value: { ...value, [isAbsolute ? 'expiryMs' : 'ttlMs']: cellExpiryMs(cell, 0) },
  }
}
