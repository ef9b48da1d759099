import {
  cellSize,
  copyBytes,
  MessageType,
  ReplicaRequest,
  WriteMode,
  writeUint32,
} from '@cassiopeia/protocol'
import type { PeerLink } from '../../base/transport/peer-link'
import type { RelayedType } from './relay-format'
import type { Slice } from './slice'
import { sliceBytes, writeSlice } from './slice-format'

/**
 * A request to a replica. The answer echoes `slot` and `sequence`, by which the coordinator finds
 * its operation. `row.version` is the version of the partition's entry in the cluster map.
 */
export interface ReplicaCall {
  readonly slot: number
  readonly sequence: number
  readonly row: { readonly version: number }
  readonly deadlineMs: number
}

export interface ReadCall extends ReplicaCall {
  readonly key: Buffer
  readonly keyBytes: number
}

export interface WriteCall extends ReplicaCall {
  /** The deadline that is sent to replicas. It may be later than the write's `deadlineMs`. */
  readonly lastMs: number
  readonly cell: Buffer
  readonly cellAt: number
}

/**
 * Asks a peer to write a cell.
 *
 * @param slot,sequence Returned with the answer.
 * @param version The version of the partition's replicas: `Row.version`.
 * @param deadlineMs By this node's monotonic clock.
 * @returns false if the request cannot be sent.
 */
export function sendCell(
  peer: PeerLink,
  mode: WriteMode,
  slot: number,
  sequence: number,
  version: number,
  deadlineMs: number,
  cell: Buffer,
  cellAt: number,
): boolean {
  const size = cellSize(cell, cellAt)
  if (!peer.hasBudgetFor(size)) return false
  if (!peer.open) {
    const copy = Buffer.from(cell.subarray(cellAt, cellAt + size))
    return holdCell(peer, mode, { slot, sequence, row: { version }, deadlineMs }, copy)
  }
  const at = begin(peer, MessageType.WRITE, slot, sequence, version, deadlineMs, size)
  const { buffer } = peer.link!.writer
  buffer[at + ReplicaRequest.mode] = mode
  copyBytes(cell, cellAt, cellAt + size, buffer, at + ReplicaRequest.rest)
  return true
}

/** Asks a peer to write the newest cell that a read has found. */
export function sendRepair(
  peer: PeerLink,
  { slot, sequence, row, deadlineMs }: ReplicaCall,
  cell: Buffer,
  cellAt: number,
): boolean {
  return sendCell(peer, WriteMode.repair, slot, sequence, row.version, deadlineMs, cell, cellAt)
}

/** Asks a peer for a key's cell, or for a summary of that cell. @returns false if not sent. */
export function sendRead(peer: PeerLink, operation: ReadCall, mode: number): boolean {
  const { key, keyBytes, slot, sequence, row, deadlineMs } = operation
  if (!peer.hasBudgetFor(keyBytes)) return false
  if (!peer.open) return holdRead(peer, operation, mode)
  const at = begin(peer, MessageType.READ, slot, sequence, row.version, deadlineMs, keyBytes)
  const { buffer } = peer.link!.writer
  buffer[at + ReplicaRequest.mode] = mode
  copyBytes(key, 0, keyBytes, buffer, at + ReplicaRequest.rest)
  peer.onAsked(sequence)
  return true
}

export function sendWriteOperation(peer: PeerLink, write: WriteCall): boolean {
  const { slot, sequence, row, lastMs, cell, cellAt } = write
  return sendCell(peer, WriteMode.write, slot, sequence, row.version, lastMs, cell, cellAt)
}

/** The size of the partition number that precedes the cells in a MUTATE request. */
export const PARTITION_BYTES = 4

/**
 * Asks a peer to store several cells, which must not change any more.
 * @returns false if the request cannot be sent.
 */
export function sendMutation(
  peer: PeerLink,
  call: ReplicaCall,
  mode: WriteMode,
  partition: number,
  cells: readonly Buffer[],
): boolean {
  const { type, bytes, write } = mutationBody(mode, partition, cells)
  return sendBody(peer, type, call, mode, bytes, write)
}

/** The part of a WRITE or MUTATE after its header. */
export interface WriteBody {
  readonly type: RelayedType
  readonly mode: WriteMode
  readonly bytes: number
  /** Writes the body. The call may wait for the link to open, so the cells must not change. */
  write(target: Buffer, at: number): void
}

export function cellBody(mode: WriteMode, cell: Buffer): WriteBody {
  const write = (target: Buffer, at: number) => copyBytes(cell, 0, cell.length, target, at)
  return { type: MessageType.WRITE, mode, bytes: cell.length, write }
}

export function mutationBody(
  mode: WriteMode,
  partition: number,
  cells: readonly Buffer[],
): WriteBody {
  const bytes = cells.reduce((sum, cell) => sum + cell.length, PARTITION_BYTES)
  const write = (target: Buffer, from: number) => {
    writeUint32(target, from, partition)
    let at = from + PARTITION_BYTES
    for (const cell of cells) {
      target.set(cell, at)
      at += cell.length
    }
  }
  return { type: MessageType.MUTATE, mode, bytes, write }
}

/** Asks a peer for the cells of a `Slice`, or their hash. @returns false if not sent. */
export function sendSlice(peer: PeerLink, call: ReplicaCall, mode: number, slice: Slice): boolean {
  const write = (target: Buffer, at: number) => writeSlice(target, at, slice)
  const isSent = sendBody(peer, MessageType.SLICE, call, mode, sliceBytes(slice), write)
  if (isSent && peer.open) peer.onAsked(call.sequence)
  return isSent
}

/** Sends a request whose body of `bytes` is filled by `write`. @returns false if not sent. */
export function sendBody(
  peer: PeerLink,
  type: number,
  { slot, sequence, row, deadlineMs }: ReplicaCall,
  mode: number,
  bytes: number,
  write: (target: Buffer, at: number) => void,
): boolean {
  const send = () => {
    const at = begin(peer, type, slot, sequence, row.version, deadlineMs, bytes)
    const { buffer } = peer.link!.writer
    buffer[at + ReplicaRequest.mode] = mode
    write(buffer, at + ReplicaRequest.rest)
  }
  return peer.hasBudgetFor(bytes) && peer.whenOpen(bytes, send)
}

// `holdCell` and `holdRead` queue a request until an idle link has opened. The request must be a
// copy, because operations and their buffers are reused. They are separate functions because a
// closure in `sendCell` or `sendRead` would move that function's variables to the heap for every
// request.

function holdCell(peer: PeerLink, mode: WriteMode, call: ReplicaCall, cell: Buffer): boolean {
  const { slot, sequence, row, deadlineMs } = call
  const send = () => sendCell(peer, mode, slot, sequence, row.version, deadlineMs, cell, 0)
  return peer.whenOpen(cell.length, send)
}

function holdRead(peer: PeerLink, operation: ReadCall, mode: number): boolean {
  const { keyBytes, slot, sequence, row, deadlineMs } = operation
  const key = Buffer.from(operation.key.subarray(0, keyBytes))
  const copy = { key, keyBytes, slot, sequence, row, deadlineMs }
  return peer.whenOpen(keyBytes, () => sendRead(peer, copy, mode))
}

function begin(
  peer: PeerLink,
  type: number,
  slot: number,
  sequence: number,
  version: number,
  deadlineMs: number,
  restBytes: number,
): number {
  peer.ask(deadlineMs)
  peer.tracing?.onReplicaRequest(peer, type, slot, sequence, deadlineMs)
  const at = peer.link!.begin(type, ReplicaRequest.rest + restBytes)
  const { buffer } = peer.link!.writer
  writeUint32(buffer, at + ReplicaRequest.slot, slot)
  writeUint32(buffer, at + ReplicaRequest.sequence, sequence)
  writeUint32(buffer, at + ReplicaRequest.version, version)
  buffer.writeDoubleBE(peer.deadlineFor(deadlineMs), at + ReplicaRequest.deadline)
  return at
}
