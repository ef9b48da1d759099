/**
 * Decides which datacenter gets a client's requests at LOCAL consistency levels. The option
 * `failover` lists the datacenters to use when the client's own datacenter fails. Pure.
 *
 * Time is counted in ticks: once a second, the client pings its nodes. A clock would be wrong here:
 * after a pause of the process all nodes would seem to have been silent.
 *
 *   own ── 5 silent ticks ──▶ the first of `failover` that answers
 *    ▲                                      │
 *    └──────── 30 ticks with answers ───────┘
 */

/** The client leaves a datacenter after this many ticks without an answer from any node. */
const SILENT_TICKS_MAX = 5
/** The client returns to a preferred datacenter after this many ticks with answers. */
const STEADY_TICKS_MIN = 30
/**
 * A single silent tick may be a lost packet. After this many silent ticks, a datacenter's count of
 * ticks with answers restarts. If the current datacenter is the silent one, the client also dials
 * the other datacenters, so that it can choose the first of `failover` that works.
 */
const DOUBT_TICKS = 2

interface Site {
  readonly name: string
  silentTicks: number
  steadyTicks: number
}

export class FailoverPolicy {
  private readonly sites: readonly Site[]
  private index = 0

  /** @param names The client's own datacenter, then those of `failover`. */
  constructor(readonly names: readonly string[]) {
    this.sites = names.map((name) => ({ name, silentTicks: 0, steadyTicks: 0 }))
  }

  get current(): string {
    return this.names[this.index]!
  }

  /** Whether no node of the current datacenter has answered during the last tick. */
  get isSilent(): boolean {
    return this.sites[this.index]!.silentTicks > 0
  }

  /** Whether the client needs connections to this datacenter, to use it or to monitor it. */
  needs(name: string): boolean {
    const index = this.names.indexOf(name)
    if (index < 0) return false
    return index <= this.index || this.sites[this.index]!.silentTicks >= DOUBT_TICKS
  }

  /** @param hasAnswered Whether a node of this datacenter has answered since the last tick. */
  tick(hasAnswered: (name: string) => boolean): void {
    const { sites } = this
    for (const site of sites) {
      site.silentTicks = hasAnswered(site.name) ? 0 : site.silentTicks + 1
      if (site.silentTicks === 0) site.steadyTicks += 1
      else if (site.silentTicks >= DOUBT_TICKS) site.steadyTicks = 0
    }
    const mustLeave = sites[this.index]!.silentTicks >= SILENT_TICKS_MAX
    const next = sites.findIndex(
      ({ silentTicks, steadyTicks }, index) =>
        silentTicks === 0 && (mustLeave || (index < this.index && steadyTicks > STEADY_TICKS_MIN)),
    )
    if (next >= 0) this.index = next
  }
}
