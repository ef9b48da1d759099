import { keyHash, STAMP_BYTES } from '@cassiopeia/protocol'
import { fieldsOf, PeerInterface } from '../../../cluster/topology/peer-interface'
import type { LocalReplica } from '../../replica/local-replica'
import type { KeyPast, PastCell } from '../../replica/recent-cells'
import type { PastPeer } from './step'

export const PAST_PEERS: PeerInterface<PastPeer> = new PeerInterface<PastPeer>({
  past: {
    method: 'serial-past',
    timeoutMs: ({ waitMs }) => waitMs,
    isCall: ({ key, from, to }) => Buffer.isBuffer(key) && isStamp(from) && isStamp(to),
    isAnswer: (answer) => {
      const { cells } = fieldsOf<KeyPast>(answer)
      return Array.isArray(cells) && cells.every(isPastCell)
    },
  },
})

export function ownPast(local: Pick<LocalReplica, 'recent' | 'promises'>): PastPeer {
  return {
    async past({ key, from, to }) {
      const hash = keyHash(key, 0, key.length)
      const report = local.recent.report(hash, from, to)
      const ballot = local.promises.of(hash, key)?.ballot
      return ballot !== undefined && ballot.compare(to) > 0 ? { ...report, isClosed: true } : report
    },
  }
}

function isStamp(value: unknown): boolean {
  return Buffer.isBuffer(value) && value.length === STAMP_BYTES
}

function isPastCell(value: unknown): boolean {
  const { stamp, round } = fieldsOf<PastCell>(value)
  const { changed, since, parent = '' } = fieldsOf<NonNullable<PastCell['round']>>(round)
  const texts = round === undefined ? [stamp] : [stamp, changed, since, parent]
  return texts.every((text) => typeof text === 'string')
}
