import { MessageType, ReplicaRequest } from '@cassiopeia/protocol'

/**
 * The format of the message RELAY, which brings a write to several replicas in another datacenter.
 * It is a WRITE or a MUTATE request with a trailer: a u16 member number (seat) per further replica,
 * their u8 count, and the request's u8 type. The request comes first, to be served in place. Pure.
 * @see docs/internals/formats/wire.md
 */

export type RelayedType = typeof MessageType.WRITE | typeof MessageType.MUTATE

export interface RelayTrailer {
  readonly type: RelayedType
  /** The replicas to which the receiver forwards the request. */
  readonly seats: readonly number[]
}

export const SEAT_BYTES = 2

export function trailerBytes(seats: number): number {
  return seats * SEAT_BYTES + 2
}

export function writeTrailer(target: Buffer, from: number, { type, seats }: RelayTrailer): void {
  let at = from
  for (const seat of seats) at = target.writeUInt16BE(seat, at)
  target[at] = seats.length
  target[at + 1] = type
}

/** Reads the trailer of the message in `buffer[from..to)`. Undefined if it is malformed. */
export function readTrailer(buffer: Buffer, from: number, to: number): RelayTrailer | undefined {
  if (to - from < ReplicaRequest.rest + trailerBytes(0)) return undefined
  const type = buffer[to - 1]
  const count = buffer[to - 2]!
  const at = to - trailerBytes(count)
  if (type !== MessageType.WRITE && type !== MessageType.MUTATE) return undefined
  if (at < from + ReplicaRequest.rest) return undefined
  const seats: number[] = []
  for (let i = 0; i < count; i += 1) seats.push(buffer.readUInt16BE(at + i * SEAT_BYTES))
  return { type, seats }
}
