import { type ClusterView, type Finding, keyText, type ReservedKeys } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import { findLeftovers, LEFTOVERS_MAX, type Leftover } from './find-leftovers'
import type { Lookalikes } from './lookalikes'
import type { RenameParts } from './rename-leftover'

/** The delay of the first search (see `LeftoverWatch`), so that it does not slow the start. */
const FIRST_AFTER_MS = 60_000
/** Leftovers may also expire or move away, so the search is repeated while there are any. */
const AGAIN_AFTER_MS = 10_000
/** Limits the error text in a problem's advice. Other nodes drop advice over 1,000 characters. */
const REASON_LENGTH_MAX = 400

export interface LeftoverWatchParts extends RenameParts {
  readonly reserved: ReservedKeys
  readonly lookalikes: Lookalikes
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
 * them as a problem, and renames them if the operator has asked for that. While the problem lasts,
 * the leader creates no keyspace, because its users might read a leftover that spells its id.
 *
 * A node without leftovers searches once after its start, and again only when a leftover arrives.
 * A store that needs a migration is searched before the node listens. If a leftover then looks like
 * an element, it is renamed without the operator's request: the sweep of collections would delete it.
 */
export class LeftoverWatch {
  private found: readonly Leftover[]
  /** `reserved.arrivals` when the last complete search began; -1 before the first search. */
  private searchedArrivals = -1
  private nextAtMs: number
  private isWorking = false
  /** Why a key was not renamed in the last attempt. */
  private failure: string | undefined

  /** @param foundAtStart The result of `findBeforeMigration`. */
  constructor(
    private readonly parts: LeftoverWatchParts,
    foundAtStart: readonly Leftover[],
    nowMs: number,
  ) {
    this.found = foundAtStart.length > 0 ? foundAtStart : parts.lookalikes.all
    const isUrgent = parts.settings.renameReservedKeys || this.found.length > 0
    this.nextAtMs = nowMs + (isUrgent ? 0 : FIRST_AFTER_MS)
  }

  /** Call this once a second. */
  tick(nowMs: number): void {
    const isIdle = this.found.length === 0 && this.searchedArrivals === this.parts.reserved.arrivals
    if (nowMs < this.nextAtMs || this.isWorking || isIdle) return
    if (this.parts.view() === undefined) return
    this.nextAtMs = nowMs + AGAIN_AFTER_MS
    void this.work()
  }

  findings(): readonly Finding[] {
    if (this.found.length === 0) return []
    const advice =
      this.failure === undefined
        ? 'Restart it with --rename-reserved-keys. The keys then begin with the bytes FF 01. ' +
          'They are in no backup until then, and no keyspace can be created.'
        : `It keeps trying to rename ${this.failure}`
    const node = this.parts.settings.advertise
    return [{ kind: 'reserved-keys', node, message: this.describe(), advice }]
  }

  private describe(): string {
    const { length } = this.found
    const count = length >= LEFTOVERS_MAX ? `${length} or more` : `${length}`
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
      const { settings, lookalikes } = this.parts
      const due = settings.renameReservedKeys ? this.found : lookalikes.all
      if (due.length > 0) {
        await this.rename(due)
        await this.search()
      }
    } catch (error) {
      // The store is closing, or its disk has failed. The search stays due.
      if (!(error instanceof CassioError)) throw error
    } finally {
      this.isWorking = false
    }
  }

  private async search(): Promise<void> {
    const { store, reserved, lookalikes, settings, wallMs } = this.parts
    const { arrivals } = reserved
    const found = await findLeftovers(store, settings.partitionBits, wallMs())
    this.found = [...lookalikes.all, ...found]
    this.searchedArrivals = arrivals
  }

  private async rename(leftovers: readonly Leftover[]): Promise<void> {
    const { parts } = this
    const { renameLeftover } = require('./rename-leftover') as typeof import('./rename-leftover')
    const renamed = new Set<Leftover>()
    let failure: string | undefined
    for (const leftover of leftovers) {
      try {
        await renameLeftover(parts, parts.view()!, leftover, parts.wallMs())
        renamed.add(leftover)
      } catch (error) {
        if (!(error instanceof CassioError)) throw error
        failure ??= `${keyText(leftover.key)}: ${error.message.slice(0, REASON_LENGTH_MAX)}`
      }
    }
    this.failure = failure
    await parts.lookalikes.forget(renamed).catch((error: Error) => {
      this.failure = `them: ${error.message.slice(0, REASON_LENGTH_MAX)}`
    })
  }
}
