import type { NodeContext } from '@cassiopeia/kv'
import { CassioError, ConsistencyLevel } from '@cassiopeia/protocol'
import { FULL_KEY } from './lease-record'
import { bytesValue, type LeaseStore } from './lease-store'

/** A node checks the limit once per this many new leases, which trades cost against overshoot. */
const TAKES_PER_CHECK = 100
/** How long `FULL_KEY` lives: longer than a few `LeaseKeeper` heartbeats plus a failover. */
const MARK_MS = 5_000

/**
 * Bounds the number of leases, because the `LeaseKeeper` holds each in memory.
 *
 * Only the keeper knows that number. While the number is at the limit, the keeper writes
 * `FULL_KEY`, which expires soon, and nodes that find this key refuse new leases. The keeper learns
 * of a lease within some seconds, so the limit can be exceeded by the leases taken in that time.
 * The keepers of all keyspaces on a node share its memory, so their leases count together.
 */
export class LeaseLimit {
  private takesUntilCheck = TAKES_PER_CHECK

  /** @param kept Returns the number of leases that this node's keepers have in memory. */
  constructor(
    private readonly node: NodeContext,
    private readonly store: LeaseStore,
    private readonly kept: () => number,
  ) {}

  /** The leading keeper calls this with each of its heartbeats. */
  async report(deadlineMs: number): Promise<void> {
    const { node } = this
    if (this.kept() < node.settings.leasesMax) return
    const mark = { ...bytesValue(Buffer.alloc(0)), expiryMs: Math.floor(node.wallMs()) + MARK_MS }
    await node.keyService.write(
      this.store.whole(FULL_KEY),
      mark,
      ConsistencyLevel.QUORUM,
      deadlineMs,
    )
  }

  /** Returns the error for taking a new lease, if the cluster has too many. */
  async refusal(deadlineMs: number): Promise<CassioError | undefined> {
    const { keyService, settings } = this.node
    this.takesUntilCheck -= 1
    if (this.takesUntilCheck > 0) return undefined
    const key = this.store.whole(FULL_KEY)
    if ((await keyService.read(key, ConsistencyLevel.QUORUM, deadlineMs)) === undefined) {
      this.takesUntilCheck = TAKES_PER_CHECK
      return undefined
    }
    const advice = 'Release some (`cassio leases` lists them), or raise --leases-max of the nodes.'
    const message = `the cluster has ${settings.leasesMax} leases, which is the limit`
    return new CassioError('CASSIO_REFUSED', message, { advice })
  }
}
