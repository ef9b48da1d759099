import type { Timer, Timers } from '@cassiopeia/env'
import { isLoopbackHost, parseAddress } from '@cassiopeia/protocol'
import type { NodeSettings } from '../../base/common/options'
import { LOOKUP_MS, needsLookup } from './seeds'

/**
 * How long a node waits before it founds a cluster, if a member of an existing cluster has dialled
 * it or the option `join` is set. The wait also covers the few seconds in which a host name may
 * still resolve to an old address.
 */
const LONG_WAIT_MS = 10_000
/** The time that a member needs to dial this node and shake hands, once its back-off ends. */
const CALL_MS = 500
/** The wait on a loopback address, in heartbeats. Members redial those with every beat. */
const LOOPBACK_BEATS = 3
/** The wait is counted in steps, so that time in which this process stalls does not count. */
const STEP_MS = 100

type GuardSettings = Pick<
  NodeSettings,
  'advertise' | 'backoffMaxMs' | 'foundImmediately' | 'gossipIntervalMs' | 'join'
>

/**
 * Keeps founding members that have lost their disks from founding a second, empty cluster.
 *
 * A founder without data cannot tell its first start from a start after losing its disk. But the
 * members of a cluster never stop dialling each other's addresses, and each handshake names the
 * cluster. So the founder first listens for as long as a member may pause between two dials (its
 * back-off). Each handshake from a member starts a longer wait. While the founder waits, it sends
 * the other founders nothing. Founding needs all founders, so one handshake with one of them
 * prevents it.
 *
 * The guard cannot detect members that are down or cut off for the whole wait.
 *
 * Rejected: a long wait for all, which every new cluster would pay for. Also rejected: stopping a
 * cluster that is dialled by another one, because one forgotten node could then stop any cluster.
 */
export class FoundingGuard {
  /** The address of the cluster member that dialled last, while this node waits because of it. */
  caller: string | undefined
  private leftMs: number
  private isForbidden = false
  private timer: Timer | undefined
  private closed = false
  private onDecided: (() => void) | undefined

  /** @param onSilence Called whenever a wait ends. */
  constructor(
    private readonly settings: GuardSettings,
    private readonly timers: Timers,
    private readonly onSilence: () => void,
  ) {
    this.leftMs = firstWaitMs(settings)
  }

  get mayFound(): boolean {
    return this.leftMs <= 0 && !this.isForbidden
  }

  /** Call it once the node listens. */
  start(): void {
    if (this.leftMs <= 0 || this.closed) return
    this.timer ??= this.timers.after(STEP_MS, () => {
      this.timer = undefined
      this.leftMs -= STEP_MS
      if (this.leftMs > 0) {
        this.start()
        return
      }
      this.caller = undefined
      this.onDecided?.()
      this.onSilence()
    })
  }

  /** Resolves when the first wait ends, or a cluster's member dials. Await it only once. */
  async untilDecided(): Promise<void> {
    if (this.timer === undefined || this.caller !== undefined) return
    await new Promise<void>((resolve) => {
      this.onDecided = resolve
    })
  }

  /** Call it when a node that belongs to a cluster has dialled this one. */
  onCalled(address: string): void {
    this.caller = address
    this.leftMs = Math.max(LONG_WAIT_MS, 2 * this.settings.backoffMaxMs)
    this.start()
    this.onDecided?.()
  }

  /** Forbids founding for good. Call it when this node has discovered a cluster to join. */
  forbid(): void {
    this.isForbidden = true
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.timer = undefined
    this.onDecided?.()
  }
}

function firstWaitMs(settings: GuardSettings): number {
  const { advertise, backoffMaxMs, gossipIntervalMs, join } = settings
  if (settings.foundImmediately) return 0
  const callMs = backoffMaxMs + CALL_MS
  // One lookup that hangs must not use up the wait.
  if (join.length > 0)
    return Math.max(LONG_WAIT_MS, callMs) + (join.some(needsLookup) ? LOOKUP_MS : 0)
  if (!isLoopbackHost(parseAddress(advertise).host)) return callMs
  return Math.min(callMs, Math.max(CALL_MS, LOOPBACK_BEATS * gossipIntervalMs))
}
