import { type ClusterView, type Finding, keyText, type ReservedKeys } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import { findLeftovers, LEFTOVERS_MAX, type Leftover } from './find-leftovers'
import type { RenameParts } from './rename-leftover'

/** The delay of the first search (see `LeftoverWatch`), so that it does not slow the start. */
const FIRST_AFTER_MS = 60_000
/** Leftovers may also expire or move away, so the search is repeated while there are any. */
const AGAIN_AFTER_MS = 10_000
/** Limits the error text in a problem's advice. Other nodes drop advice over 1,000 characters. */
const REASON_LENGTH_MAX = 400

export interface LeftoverWatchParts extends RenameParts {
  readonly reserved: ReservedKeys
  readonly settings: {
    readonly advertise: string
    readonly partitionBits: number
    readonly renameReservedKeys: boolean
  }
  view(): ClusterView | undefined
  wallMs(): number
}

/**
 * Handles the leftovers in this node's store: keys that an old release stored under a prefix that
 * is now reserved. No request can read them (`replica/stored/reserved-keys.ts`). This class reports
 * them as a problem, refuses a feature level that would rule out going back to that release, and
 * renames them if the operator has asked for that.
 *
 * A node without leftovers searches once after its start, and again only when a leftover arrives.
 */
export class LeftoverWatch {
  private found: readonly Leftover[] = []
  /** `reserved.arrivals` when the last complete search began; -1 before the first search. */
  private searchedArrivals = -1
  private searching: Promise<void> | undefined
  private nextAtMs: number
  private isWorking = false
  /** Why a key was not renamed in the last attempt. */
  private failure: string | undefined

  constructor(
    private readonly parts: LeftoverWatchParts,
    nowMs: number,
  ) {
    this.nextAtMs = nowMs + (parts.settings.renameReservedKeys ? 0 : FIRST_AFTER_MS)
  }

  /** Call this once a second. */
  tick(nowMs: number): void {
    const hasLeftovers = this.found.length > 0
    // `requireNone` may have found leftovers before the first search was due.
    if (hasLeftovers) this.nextAtMs = Math.min(this.nextAtMs, nowMs + AGAIN_AFTER_MS)
    if (nowMs < this.nextAtMs || this.isWorking || (this.isCurrent && !hasLeftovers)) return
    if (this.parts.view() === undefined) return
    this.nextAtMs = nowMs + AGAIN_AFTER_MS
    void this.work()
  }

  /** @throws CassioError CASSIO_REFUSED if this node has leftovers; the store's errors. */
  async requireNone(): Promise<void> {
    while (!this.isCurrent) await this.search()
    if (this.found.length > 0) throw new CassioError('CASSIO_REFUSED', this.describe())
  }

  findings(): readonly Finding[] {
    if (this.found.length === 0) return []
    const advice =
      this.failure === undefined
        ? 'Restart it with --rename-reserved-keys. The keys then begin with the bytes FF 01.'
        : `It keeps trying to rename ${this.failure}`
    const node = this.parts.settings.advertise
    return [{ kind: 'reserved-keys', node, message: this.describe(), advice }]
  }

  private get isCurrent(): boolean {
    return this.searchedArrivals === this.parts.reserved.arrivals
  }

  private describe(): string {
    const { length } = this.found
    const count = length === LEFTOVERS_MAX ? `${length} or more` : `${length}`
    const key = keyText(this.found[0]!.key)
    const what = 'of an earlier version that cannot be read'
    return length === 1
      ? `it holds a key ${what}, as its prefix is reserved: ${key}`
      : `it holds ${count} keys ${what}, as their prefix is reserved, such as ${key}`
  }

  private async work(): Promise<void> {
    this.isWorking = true
    try {
      await this.search()
      if (this.parts.settings.renameReservedKeys && this.found.length > 0) {
        await this.renameFound()
        await this.search()
      }
    } catch (error) {
      // The store is closing, or its disk has failed. The search stays due.
      if (!(error instanceof CassioError)) throw error
    } finally {
      this.isWorking = false
    }
  }

  private search(): Promise<void> {
    this.searching ??= this.searchNow().finally(() => {
      this.searching = undefined
    })
    return this.searching
  }

  private async searchNow(): Promise<void> {
    const { store, reserved, settings, wallMs } = this.parts
    const { arrivals } = reserved
    const { partitionBits } = settings
    this.found = await findLeftovers({ store, reserved, partitionBits }, wallMs())
    this.searchedArrivals = arrivals
  }

  private async renameFound(): Promise<void> {
    const { parts } = this
    const { renameLeftover } = require('./rename-leftover') as typeof import('./rename-leftover')
    let failure: string | undefined
    for (const leftover of this.found) {
      try {
        await renameLeftover(parts, parts.view()!, leftover, parts.wallMs())
      } catch (error) {
        if (!(error instanceof CassioError)) throw error
        failure ??= `${keyText(leftover.key)}: ${error.message.slice(0, REASON_LENGTH_MAX)}`
      }
    }
    this.failure = failure
  }
}
