import {
  ABSOLUTE_EXPIRY_FLAG,
  CellFlag,
  type CollectionChange,
  type CollectionCommand,
  type CollectionRead,
  ConsistencyLevel,
  cellExpiryMs,
  cellFlags,
  cellKind,
  cellValue,
  isTombstone,
  MessageType,
  type SerialAnswer,
  type SerialCommand,
} from '@cassiopeia/protocol'
import { entryOf, publicStamp } from '../../atomic/conditions'
import { KEYSPACE_LEVEL } from '../../call-options'
import type { ClusterView } from '../../connection/cluster-view'
import type { Body } from '../../connection/request'
import { AnswerShape, isEntryShape, isStoredShape, undecodableError } from '../answers'
import type { Operation } from '../operation'
import { hasTimestamp } from './merged-writes'

/**
 * Lets plain calls at QUORUM travel in a chain of atomic calls. Otherwise a burst that alternates
 * between the two kinds would take a round trip per call. Pure.
 */

/**
 * A chain has only commands that may write. This one never does, since an absent key has nothing
 * to delete. Its answer has the key's value, and is recorded for a repeat.
 */
const READ_COMMAND: SerialCommand = Object.freeze({ do: 'del', when: { isThere: false } })

/** The commands on collections that concern only the fields or members which they name. */
const BY_ITEM: ReadonlySet<string> = new Set<CollectionRead | CollectionChange>([
  ...(['hget', 'hmget', 'hexists', 'hset', 'hsetnx', 'hdel', 'hincrby'] as const),
  ...(['sismember', 'sadd', 'srem', 'zscore', 'zadd', 'zincrby', 'zrem'] as const),
])

export function mayChain(call: Operation, view: ClusterView | undefined): boolean {
  const { body, askedLevel, binding, groupMax, shape } = call
  if (body.type === MessageType.CALL || hasTimestamp(body) || shape === AnswerShape.cell)
    return false
  if (groupMax > 0 || view?.hasDatacenters !== false) return false
  if (askedLevel !== KEYSPACE_LEVEL) return askedLevel === ConsistencyLevel.QUORUM
  return (view.keyspace(binding!.name)?.level ?? 'QUORUM') === 'QUORUM'
}

export function chain(call: Operation, view: ClusterView): void {
  const { body, binding, shape, isWrite } = call
  const { bytes } = body as { readonly bytes: Buffer }
  const { replicationFactor } = (binding && view.keyspace(binding.name)) ?? view.map
  const command = isWrite ? commandFor(bytes) : READ_COMMAND
  const params = { key: call.routedKey, command, token: '', isPlain: true }
  call.plain = { body, shape, required: (replicationFactor >> 1) + 1 }
  call.queue!.setMode(call, 'write')
  sendAs(call, { type: MessageType.CALL, method: 'serial', params }, AnswerShape.result)
}

/** Undoes `chain` for good. A user may have the grant for plain calls only. */
export function unchain(call: Operation): void {
  sendAs(call, call.plain!.body, call.plain!.shape)
  call.queue!.setMode(call, call.kind.order === 'read' ? 'read' : 'write')
  call.plain = undefined
  call.follows = undefined
  call.groupMax = 1
}

/** Turns the answer to a chained call into that of the plain call. @throws as `readValue` does. */
export function plainAnswer({ stamp, found }: SerialAnswer, call: Operation): unknown {
  const { shape, required } = call.plain!
  if (shape === AnswerShape.receipt)
    return { stamp: publicStamp(stamp), acknowledged: required, required, superseded: false }
  if (shape === AnswerShape.presence) return found !== undefined
  try {
    const entry = found && entryOf(found, publicStamp(stamp), isStoredShape(shape))
    return isEntryShape(shape) ? entry : entry?.value
  } catch (cause) {
    throw undecodableError(call.routedKey!, cause)
  }
}

/** Reads of a collection's items that a chain has left behind. Later calls must not affect them. */
export class PassedReads {
  private readonly items = new Set<string>()
  /** The first letter of the reads' commands, which tells the collection's type. */
  private type = ''

  /** @returns false, and does nothing, if the call is no such read. */
  add(call: Operation): boolean {
    const command = itemCommandOf(call)
    if (command === undefined || call.mode !== 'read') return false
    this.type += this.type.includes(command.name[0]!) ? '' : command.name[0]
    for (const arg of command.args) this.items.add(arg.toString('latin1'))
    return true
  }

  areAffectedBy(call: Operation): boolean {
    if (this.type === '') return false
    const command = itemCommandOf(call)
    if (command?.name[0] !== this.type) return true
    return command.args.some((arg) => this.items.has(arg.toString('latin1')))
  }
}

function itemCommandOf({ body }: Operation): CollectionCommand | undefined {
  if (body.type !== MessageType.CALL) return undefined
  const params = body.params as CollectionCommand & { readonly command?: CollectionCommand }
  const command = params.command ?? params
  return BY_ITEM.has(command.name) ? command : undefined
}

function sendAs(call: Operation, body: Body, shape: AnswerShape): void {
  call.setBody(body)
  call.shape = shape
  call.binding = call.binding?.copyFor(body)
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
