import { ConcurrencyLimit, type HostNames, type Ports, within } from '@cassiopeia/env'
import { BoundedMap } from '@cassiopeia/protocol'
import { answerDns, type Zone } from './resolve'
import type { Answerer } from './serve'

/**
 * Looks up host names of other domains, and adds their addresses to DNS answers. Stub resolvers,
 * dnsmasq and HAProxy do not follow a CNAME or an SRV target to another server, so they would find
 * nothing otherwise. Only names from catalog records are looked up, never a name from a question.
 */

export interface OutsidePorts extends Pick<Ports, 'clock' | 'timers' | 'random'> {
  /** The system's resolver. Without it, an answer has the host name but not its addresses. */
  readonly hostNames?: HostNames
}

/** The system's resolver reports no time to live, so its answers are cached for this long. */
const FRESH_MS = 5_000
/** An answer waits this long for look-ups, then uses the cache. DNS clients wait 2 to 5 s. */
const WAIT_MS = 1_000
/** Node.js runs only two look-ups at a time. One is left free for connecting to the cluster. */
const LOOK_UPS_AT_A_TIME = 1
/** The most names that wait for a look-up, and the most answers that wait for names. */
const WAITING_MAX = 256
const NAMES_MAX = 4_096

interface Known {
  readonly addresses: readonly string[]
  readonly atMs: number
}

export class OutsideNames {
  /** The cached addresses of each host name, oldest entry first. */
  private readonly known = new BoundedMap<Known>({ entriesMax: NAMES_MAX })
  private readonly pending = new Map<string, Promise<void>>()
  private readonly limit = new ConcurrencyLimit(LOOK_UPS_AT_A_TIME)
  private waitingAnswers = 0

  constructor(
    private readonly ports: OutsidePorts,
    private readonly zone: () => Omit<Zone, 'random' | 'outside'>,
  ) {}

  /** Answers immediately, unless a host name in the answer must be looked up first. */
  readonly answer: Answerer = (message, transport) => {
    const { random, timers } = this.ports
    // After any look-ups, a second attempt reuses these random numbers to pick the same instances.
    const drawn: number[] = []
    const attempt = (onName?: (name: string) => void) => {
      let count = 0
      const unit = () => {
        if (count === drawn.length) drawn.push(random.unit())
        return drawn[count++]!
      }
      const outside = (name: string) => {
        onName?.(name)
        return this.known.get(name)?.addresses ?? []
      }
      return answerDns(message, { ...this.zone(), random: { unit }, outside }, transport)
    }
    const lookUps: Promise<void>[] = []
    const reply = attempt((name) => {
      const lookUp = this.refresh(name)
      if (lookUp !== undefined) lookUps.push(lookUp)
    })
    if (lookUps.length === 0 || this.waitingAnswers >= WAITING_MAX) return reply
    this.waitingAnswers += 1
    return within(timers, WAIT_MS, Promise.all(lookUps)).then(() => {
      this.waitingAnswers -= 1
      return attempt()!
    })
  }

  /** @returns the look-up to wait for, if there is one. It never rejects. */
  private refresh(name: string): Promise<void> | undefined {
    const { known, pending } = this
    const { clock, hostNames } = this.ports
    const last = known.get(name)
    if (!hostNames || (last && clock.monotonicMs() - last.atMs < FRESH_MS)) return undefined
    if (pending.has(name) || pending.size >= WAITING_MAX) return pending.get(name)
    const lookUp = this.limit
      .run(() => hostNames.lookUp(name))
      .catch(() => last?.addresses ?? [])
      .then((addresses) => {
        pending.delete(name)
        known.setNewest(name, { addresses: [...new Set(addresses)], atMs: clock.monotonicMs() })
      })
    pending.set(name, lookUp)
    return lookUp
  }
}
