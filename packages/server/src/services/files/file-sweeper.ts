import type { Files } from '@cassiopeia/files'
import type { ClusterView } from '@cassiopeia/kv'
import { isHomeIn } from '@cassiopeia/protocol'

const FIRST_AFTER_MS = 600_000
const EVERY_MS = 3_600_000

export interface FileSweeperOwner {
  readonly isReadOnly: boolean
  wallMs(): number
  /** undefined until the cluster has formed. */
  view(): ClusterView | undefined
  files(): Pick<Files, 'sweep'>
  warn(message: string, fields: { readonly reason: string }): void
}

/**
 * Removes file chunks that abandoned uploads have left behind. Every hour one live node does this.
 * The nodes take turns: if it were always the same node, and that node were read-only, no sweep
 * would run. If two nodes sweep in the same hour, the second finds nothing.
 */
export class FileSweeper {
  private nextSweepAtMs: number
  private isSweeping = false

  constructor(
    private readonly owner: FileSweeperOwner,
    nowMs: number,
  ) {
    this.nextSweepAtMs = nowMs + FIRST_AFTER_MS
  }

  tick(nowMs: number): void {
    if (nowMs < this.nextSweepAtMs || this.isSweeping) return
    const view = this.owner.view()
    if (view === undefined || this.owner.isReadOnly) return
    this.nextSweepAtMs = nowMs + EVERY_MS
    if (!hasTurn(view, this.owner.wallMs())) return
    this.isSweeping = true
    void this.sweep()
  }

  private async sweep(): Promise<void> {
    try {
      await this.owner.files().sweep()
    } catch (error) {
      const { message } = error as Error
      this.owner.warn('cannot remove what was left of uploads', { reason: message })
    } finally {
      this.isSweeping = false
    }
  }
}

/**
 * Whether it is this node's turn to look after files in this hour. Only nodes in the datacenters
 * that run Paxos take turns, because all records of files are read and written there, at QUORUM.
 */
export function hasTurn(view: ClusterView, wallMs: number): boolean {
  const live = view.everyone.filter(
    (seat) =>
      (seat === view.ownIndex || view.isLive(seat)) &&
      isHomeIn(view.map.scheme, view.datacenterOf(seat)),
  )
  return live[Math.floor(wallMs / EVERY_MS) % live.length] === view.ownIndex
}
