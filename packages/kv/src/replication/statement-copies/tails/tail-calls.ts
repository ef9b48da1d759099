import {
  cqlPrefixBytes,
  isCount,
  isListOf,
  packedCellsFault,
  type RepairPull,
  type RepairPulled,
  type RepairTail,
  type RepairTailPage,
  shareCqlPartition,
} from '@cassiopeia/protocol'
import { entryKey } from '@cassiopeia/storage'
import { fieldsOf, PeerInterface } from '../../../cluster/topology/peer-interface'

/** The source or the target of a stream: see `tail-streams.ts`. Failed calls throw CassioError. */
export interface TailPeer {
  pull(call: RepairPull): Promise<RepairPulled>
  tail(call: RepairTail): Promise<RepairTailPage>
}

export const TAILS = new PeerInterface<TailPeer>(
  {
    pull: {
      method: 'repair-pull',
      timeoutMs: 10_000,
      isCall: ({ from, entries, aboveMs = 0, provenMs = 0 }) =>
        [from, aboveMs, provenMs].every(isCount) &&
        isListOf(entries, Buffer.isBuffer) &&
        entries.every((entry) => shareCqlPartition(entryKey(entry), entryKey(entries[0]!))),
      isAnswer: (answer) => typeof fieldsOf<RepairPulled>(answer).isDone === 'boolean',
    },
    tail: {
      method: 'repair-tail',
      timeoutMs: 15_000,
      isCall: ({ key, fromMs, aboveMs, bytesMax, page, stream }) =>
        [fromMs, aboveMs, bytesMax, page].every(isCount) &&
        typeof stream === 'string' &&
        Buffer.isBuffer(key) &&
        cqlPrefixBytes(key) > 0,
      isAnswer: (answer) => {
        const { cells, state = '' } = fieldsOf<RepairTailPage>(answer)
        const isKnown = ['more', 'last', 'busy'].includes(state)
        return isKnown && Buffer.isBuffer(cells) && packedCellsFault(cells) === undefined
      },
    },
  },
  'the request for a stream is malformed',
)
