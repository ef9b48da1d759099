import {
  CELL_STAMP_AT,
  cellKey,
  cellKind,
  cellValue,
  crc32,
  isTombstone,
  type Offset,
  STAMP_BYTES,
  stampMs,
} from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { PeerInterface } from '../../cluster/topology/peer-interface'

/** The size of the hash table of failed writes. */
const SLOTS = 4_096
/** The timeout of `hasRival`. Callers usually stop waiting sooner. */
const ANSWER_MS = 2_000

/** Identifies a write. `name` is a checksum of its key and stamp, and `content` of its value. */
interface WriteDigest {
  readonly ms: number
  readonly name: number
  readonly content: number
}

interface FailedPeer {
  /** Whether a failed write of this node may have the same key and stamp, and another content. */
  hasRival(write: WriteDigest): Promise<boolean>
}

export const FAILED_PEERS: PeerInterface<FailedPeer> = new PeerInterface<FailedPeer>({
  hasRival: {
    method: 'stamp-rival',
    timeoutMs: ANSWER_MS,
    isCall: ({ ms, name, content }) => [ms, name, content].every(Number.isSafeInteger),
    isAnswer: (answer) => typeof answer === 'boolean',
  },
})

/**
 * Remembers the stamps that this node's errors have disclosed. Such a write may exist only as a
 * hint, or wait for a stalled disk. No replica then shows that its stamp is taken.
 */
export class FailedWrites implements FailedPeer {
  /** `forgottenMs` is the highest time of the slot's earlier writes. */
  private readonly slots = new Map<number, WriteDigest & { readonly forgottenMs: number }>()
  /** The hints of earlier runs have stamps up to this time. */
  private readonly hintedMs: number

  constructor(
    private readonly calls: Pick<PeerCalls, 'call'>,
    private readonly hints: { readonly bytes: number },
    startMs: number,
  ) {
    this.hintedMs = hints.bytes > 0 ? startMs : -1
  }

  note(cell: Buffer, at: Offset): void {
    const write = digestOf(cell, at)
    const before = this.slots.get(write.name % SLOTS)
    if (before?.name === write.name && before.content === write.content) return
    const forgottenMs = before === undefined ? -1 : Math.max(before.ms, before.forgottenMs)
    this.slots.set(write.name % SLOTS, { ...write, forgottenMs })
  }

  async hasRival({ ms, name, content }: WriteDigest): Promise<boolean> {
    const known = this.slots.get(name % SLOTS)
    if (known?.name === name) return known.content !== content
    return ms <= (known?.forgottenMs ?? -1) || (ms <= this.hintedMs && this.hints.bytes > 0)
  }

  /** Whether all members confirm that they have no rival of this cell. Never rejects. */
  async isUnrivalled(view: ClusterView, cell: Buffer): Promise<boolean> {
    if (!view.everyone.every((seat) => view.isLive(seat))) return false
    const write = digestOf(cell, 0)
    const answers = view.everyone.map((seat) => {
      const peer = seat === view.ownIndex ? this : FAILED_PEERS.remote(this.calls, view.peers[seat])
      return peer.hasRival(write).catch(() => true)
    })
    return !(await Promise.all(answers)).includes(true)
  }
}

/** The expiry is left out, because it differs from attempt to attempt. */
function digestOf(cell: Buffer, at: Offset): WriteDigest {
  const stamp = cell.subarray(at + CELL_STAMP_AT, at + CELL_STAMP_AT + STAMP_BYTES)
  const content = isTombstone(cell, at) ? -1 : crc32(cellValue(cell, at), cellKind(cell, at))
  return { ms: stampMs(stamp, 0), name: crc32(stamp, crc32(cellKey(cell, at))), content }
}
