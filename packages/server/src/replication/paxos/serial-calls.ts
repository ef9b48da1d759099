import {
  CELL_HEADER_BYTES,
  cellFault,
  KEY_BYTES_MAX,
  MALFORMED_COMMAND,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import { PeerInterface } from '../../cluster/topology/peer-interface'
import type { SerialPeer } from './serial-peer'

/** Replicas that take longer are not waited for. The round succeeds if the others suffice. */
export const ANSWER_MS = 2_000

interface Answer {
  readonly above?: unknown
  readonly cell?: unknown
  readonly fenceMs?: unknown
}

/** The calls by which a coordinator asks replicas about SERIAL operations. */
export const SERIAL_PEERS = new PeerInterface<SerialPeer>(
  {
    prepare: {
      method: 'serial-prepare',
      timeoutMs: ANSWER_MS,
      isCall: ({ key, ballot, known }) => isKey(key) && isStamp(ballot) && isStampOrNone(known),
      isAnswer: (answer) => {
        const { above, cell, fenceMs } = fieldsOf(answer)
        return Number.isSafeInteger(fenceMs) && isStampOrNone(above) && isCellOrNone(cell)
      },
    },
    accept: {
      method: 'serial-accept',
      timeoutMs: ANSWER_MS,
      isCall: ({ cell, next, parent }) => isCell(cell) && isStampOrNone(next) && isParent(parent),
      isAnswer: (answer) => answer !== null && isStampOrNone(fieldsOf(answer).above),
    },
    acceptChange: {
      method: 'serial-accept-change',
      timeoutMs: ANSWER_MS,
      isCall: ({ key, base, difference, next, parent }) =>
        isKey(key) &&
        isStamp(base) &&
        Buffer.isBuffer(difference) &&
        isStampOrNone(next) &&
        isParent(parent),
      isAnswer: (answer) => answer !== null && isStampOrNone(fieldsOf(answer).above),
      earlier: {
        isEarlier: (peer) => peer?.takesDifferences !== true,
        answer: { isBaseMissing: true },
      },
    },
    look: {
      method: 'serial-look',
      timeoutMs: ANSWER_MS,
      isCall: ({ key, known }) => isKey(key) && isStampOrNone(known),
      isAnswer: (answer) => answer !== null && isCellOrNone(fieldsOf(answer).cell),
    },
  },
  MALFORMED_COMMAND,
)

function fieldsOf(answer: unknown): Answer {
  return typeof answer === 'object' && answer !== null ? answer : {}
}

export function isKey(key: unknown): boolean {
  return Buffer.isBuffer(key) && key.length > 0 && key.length <= KEY_BYTES_MAX
}

function isStamp(value: unknown): boolean {
  return value instanceof Uint8Array && value.length === STAMP_BYTES
}

function isStampOrNone(value: unknown): boolean {
  return value === undefined || isStamp(value)
}

export function isParent(value: unknown): boolean {
  return value === undefined || (typeof value === 'string' && value.length === 2 * STAMP_BYTES)
}

export function isCell(cell: unknown): boolean {
  return (
    Buffer.isBuffer(cell) &&
    cell.length > CELL_HEADER_BYTES &&
    cellFault(cell, 0, cell.length) === undefined
  )
}

function isCellOrNone(cell: unknown): boolean {
  return cell === undefined || isCell(cell)
}
