import type { Ports, RunningProfile, Timer } from '@cassiopeia/env'
import { CassioError, type ProfileBegun, type ProfilePage } from '@cassiopeia/protocol'
import { parseDurationMs } from './duration'

const DURATION_MS_MAX = 300_000
/** A long profile samples less often than every millisecond, to stay near this many samples. */
const SAMPLES_MAX = 30_000
/** The size limit of a profile, which the node keeps in memory until it has been read. */
const PROFILE_BYTES_MAX = 32 * 2 ** 20
const PAGE_BYTES = 256 * 1024
/**
 * A profile ends when its caller has been silent for this many checks. Checks are counted instead
 * of time, because a stalled node receives no calls, and must not drop its profile for that.
 */
const SILENT_CHECKS_MAX = 10
const CHECK_EVERY_MS = 1_000

interface Profile {
  readonly id: string
  endMs: number
  silentChecks: number
  check: Timer | undefined
  end: Timer | undefined
  /** Set while the stack is sampled. */
  sampler: RunningProfile | undefined
  result: Promise<Buffer> | undefined
}

/** Takes one CPU profile at a time, and keeps it until its caller has read it. */
export class Profiles {
  private current: Profile | undefined

  constructor(
    private readonly ports: Pick<Ports, 'clock' | 'logger' | 'profiler' | 'random' | 'timers'>,
  ) {}

  /** @throws CassioError CASSIO_INVALID; CASSIO_REFUSED if no profile can be taken now. */
  async start(duration: unknown): Promise<ProfileBegun> {
    const durationMs = parseDurationMs(duration, 'a profile', DURATION_MS_MAX)
    const { clock, logger, profiler, random, timers } = this.ports
    if (profiler === undefined) throw cannotProfile('its ports have no profiler')
    if (this.current !== undefined) {
      const seconds = Math.ceil(this.leftMs(this.current) / 1_000)
      const message = `this node is being profiled already, for ${seconds} more seconds`
      throw new CassioError('CASSIO_REFUSED', message, { advice: 'Try again afterwards.' })
    }
    const profile: Profile = {
      id: random.bytes(16).toString('hex'),
      endMs: clock.monotonicMs() + durationMs,
      silentChecks: 0,
      check: undefined,
      end: undefined,
      sampler: undefined,
      result: undefined,
    }
    this.current = profile
    try {
      profile.sampler = await profiler.start(Math.max(1, durationMs / SAMPLES_MAX))
    } catch (error) {
      this.drop(profile)
      throw cannotProfile((error as Error).message)
    }
    if (this.current !== profile) {
      this.drop(profile)
      throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
    }
    profile.endMs = clock.monotonicMs() + durationMs
    profile.end = timers.after(durationMs, () => this.stopSampling(profile))
    this.watchCaller(profile)
    logger.info('profile begun', { seconds: Math.round(durationMs / 1_000) })
    return { id: profile.id }
  }

  /** @throws CassioError CASSIO_INVALID; CASSIO_REFUSED if the profile is gone or too large. */
  async read(id: unknown, offset: unknown): Promise<ProfilePage> {
    const profile = this.current
    if (profile === undefined || profile.id !== id) {
      const message =
        'the profile is gone: the node has restarted, or has not heard from its caller'
      throw new CassioError('CASSIO_REFUSED', message, { advice: 'Take another one.' })
    }
    if (typeof offset !== 'number' || !Number.isSafeInteger(offset) || offset < 0) {
      throw new CassioError('CASSIO_INVALID', 'the offset of a page is a whole number from 0')
    }
    profile.silentChecks = 0
    if (profile.result === undefined) return { leftMs: this.leftMs(profile) }
    const bytes = await profile.result
    return { bytes: bytes.subarray(offset, offset + PAGE_BYTES), totalBytes: bytes.length }
  }

  end(id: unknown): void {
    if (this.current?.id === id) this.close()
  }

  close(): void {
    if (this.current !== undefined) this.drop(this.current)
  }

  private leftMs({ endMs }: Profile): number {
    return Math.max(0, Math.ceil(endMs - this.ports.clock.monotonicMs()))
  }

  private watchCaller(profile: Profile): void {
    profile.check = this.ports.timers.after(CHECK_EVERY_MS, () => {
      profile.silentChecks += 1
      if (profile.silentChecks < SILENT_CHECKS_MAX) return this.watchCaller(profile)
      this.ports.logger.info('profile dropped: its caller has gone', {})
      this.drop(profile)
    })
  }

  private stopSampling(profile: Profile): void {
    const { sampler } = profile
    if (sampler === undefined) return
    profile.sampler = undefined
    profile.result = sampler.stop().then((bytes) => {
      if (bytes.length <= PROFILE_BYTES_MAX) return bytes
      const message = `the profile has ${bytes.length} bytes, and ${PROFILE_BYTES_MAX} is the limit`
      throw new CassioError('CASSIO_REFUSED', message, { advice: 'Take a shorter one.' })
    })
    // Avoids an unhandled rejection if the caller never reads the result.
    profile.result.catch(() => {})
  }

  private drop(profile: Profile): void {
    profile.check?.cancel()
    profile.end?.cancel()
    this.stopSampling(profile)
    if (this.current === profile) this.current = undefined
  }
}

function cannotProfile(reason: string): CassioError {
  return new CassioError('CASSIO_REFUSED', `this node cannot be profiled: ${reason}`, {
    advice: 'Start Node.js with --cpu-prof instead.',
  })
}
