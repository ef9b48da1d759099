import { KeyedRandom, type Seed } from './keyed-random'

/** The chance that a *site*, a call of `buggify` in the code, is active in a simulation. */
const SITE_SHARE = 0.25
/** The probability that an active site takes its rare path when it is reached. */
const FIRE_SHARE = 0.25

/**
 * Implements `Ports.buggify` for all processes of a simulation: decides whether a site *fires*,
 * that is, takes its rare path now. Whether a site is active is decided once per simulation; each
 * process then has its own random stream for that site.
 * @see Zhou et al., "FoundationDB: A Distributed Unbundled Transactional Key Value Store", SIGMOD
 * 2021.
 */
export class Buggify {
  /** Nothing fires until this is set. */
  enabled = false
  /** How often each site has fired. */
  readonly fired = new Map<string, number>()
  private readonly isOn = new Map<string, boolean>()
  private readonly streams = new Map<string, KeyedRandom>()

  constructor(private readonly seed: Seed) {}

  fires(site: string, process: string): boolean {
    if (!this.enabled || !this.isSiteOn(site)) return false
    const key = `${process}\0${site}`
    let stream = this.streams.get(key)
    if (stream === undefined) {
      stream = new KeyedRandom(this.seed, `buggify:${site}`, process)
      this.streams.set(key, stream)
    }
    if (!stream.chance(FIRE_SHARE)) return false
    this.fired.set(site, (this.fired.get(site) ?? 0) + 1)
    return true
  }

  private isSiteOn(site: string): boolean {
    let isOn = this.isOn.get(site)
    if (isOn === undefined) {
      isOn = new KeyedRandom(this.seed, 'buggify-site', site).chance(SITE_SHARE)
      this.isOn.set(site, isOn)
    }
    return isOn
  }
}
