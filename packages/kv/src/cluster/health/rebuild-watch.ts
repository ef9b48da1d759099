import { machineAddress } from '@cassiopeia/protocol'
import type { ClusterView } from '../topology/cluster-view'
import type { Finding } from './own-problems'

/**
 * Before a rebuild copies anything, the other replicas compare their data, which this node cannot
 * see. So this is far longer than a restart of one of them, and leaves time for large partitions.
 */
const STALLED_AFTER_MS = 300_000
/** The advice names at most this many nodes. Other nodes drop a problem with a long text. */
const NAMES_MAX = 5

export interface RebuildState {
  /** This node's replicas and blocks that wait for a rebuild. */
  readonly left: number
  /** The bytes that this node has received in moves. */
  readonly movedBytes: number
  readonly dataDirectory: string
}

/**
 * Notices that the rebuild of this node's damaged replicas stands still. Any step of any move counts
 * as progress, because a rebuild may wait its turn behind a change of members.
 */
export class RebuildWatch {
  private last: { readonly progress: string; readonly atMs: number } | undefined

  /** Call it about once a second. @param nowMs By the monotonic clock. */
  check(view: ClusterView, state: RebuildState, nowMs: number): Finding[] {
    if (state.left === 0) {
      this.last = undefined
      return []
    }
    const lastStep = view.map.versions.reduce((a, b) => Math.max(a, b), 0)
    const progress = `${state.left} ${state.movedBytes} ${lastStep}`
    if (this.last?.progress !== progress) this.last = { progress, atMs: nowMs }
    const sinceMs = Math.round(nowMs - this.last.atMs)
    if (sinceMs < STALLED_AFTER_MS) return []
    const node = view.addressOf(view.ownIndex)
    const message = 'the rebuild of its damaged replicas stands still, so they count for no quorum'
    // A restore reads what it replaces, so the damage must be gone before it.
    const advice =
      `${firstStep(view)} If no intact replica can return, go on without what is damaged: type ` +
      `touch ${state.dataDirectory}/accept-damage, restart the node, and run cassio repair --full ` +
      'once it is ready. Then restore a backup with --missing, if you have one.'
    return [{ kind: 'rebuild-stalled', node, sinceMs, message, advice }]
  }
}

function firstStep(view: ClusterView): string {
  const down = view.everyone.filter((seat) => !view.isLive(seat))
  const names = [...new Set(down.map((seat) => machineAddress(view.memberAt(seat)!)))]
  return names.length === 0
    ? 'If the status shows a full disk or no leader, solve that first.'
    : `Start these nodes again: ${names.slice(0, NAMES_MAX).join(', ')}.`
}
