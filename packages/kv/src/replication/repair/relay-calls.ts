import {
  isCount,
  isListOf,
  type PackedPage,
  type RepairCopy,
  type RepairRelay,
  type RepairSend,
  type RepairSent,
} from '@cassiopeia/protocol'
import { type Fields, fieldsOf, PeerInterface } from '../../cluster/topology/peer-interface'
import { PAGE_BYTES_MAX } from '../replica/page-reader'
import { isFilled } from './repair-calls'

/** A node that passes cells on to other replicas. Failed calls throw CassioError. */
export interface RelayPeer {
  send(call: RepairSend): Promise<RepairSent>
  relay(call: RepairRelay): Promise<void>
  copy(call: RepairCopy): Promise<PackedPage>
}

/** The calls that relay repaired cells, so that a cell travels between datacenters only once. */
export const RELAYS = new PeerInterface<RelayPeer>(
  {
    send: {
      method: 'repair-send',
      // The call waits for its turn on the link, for Paxos rounds to end, and for two relays.
      timeoutMs: 60_000,
      isCall: (call) => isListOf(call.keys, isFilled) && hasTargets(call),
      isAnswer: (answer) => {
        const { looked, cells, bytes, cut = [] } = fieldsOf<RepairSent>(answer)
        return [looked, cells, bytes].every(isCount) && looked! > 0 && isListOf(cut, isFilled)
      },
    },
    relay: {
      method: 'repair-relay',
      timeoutMs: 15_000,
      isCall: (call) => isListOf(call.cells, isFilled) && hasTargets(call),
    },
    copy: {
      method: 'repair-copy',
      timeoutMs: 30_000,
      isCall: ({ bytesMax }) => isCount(bytesMax) && bytesMax > 0 && bytesMax <= PAGE_BYTES_MAX,
      isAnswer: (answer) => Buffer.isBuffer(fieldsOf<PackedPage>(answer).cells),
    },
  },
  'the request to pass on cells is malformed',
)

function hasTargets({ to }: Fields): boolean {
  return isListOf(to, isCount) && to.length > 0
}
