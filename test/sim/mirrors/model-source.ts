import { type KeyedRandom, type Ports, sleep } from '@cassiopeia/env'
import type { MirrorSource, SourceEvent } from '@cassiopeia/mirror'
import { CassioError, ChangeMark, cellWithoutValue } from '@cassiopeia/protocol'
import { cellOf } from '../../../packages/mirror/test/cells'

export interface Version {
  readonly key: string
  /** Undefined for a delete. */
  readonly value: string | undefined
  readonly cell: Buffer
  readonly expiryMs: number
  /** When it was acknowledged, by the simulation's time. */
  readonly atMs: number
}

export const MODEL_KEYS = Array.from({ length: 24 }, (_, i) => `k${i}`)
const PAGE_KEYS = 4

/**
 * A cluster as a list of versions, with the worst timing that its guarantees allow: pages and reads
 * are old when they arrive, watches lag, repeat versions, leave out values and lose changes, and
 * every call may fail. Real clusters scan too fast to show most races between these.
 */
export class ModelSource implements MirrorSource {
  readonly versions: Version[] = []
  /** Whether there are delays and failures. */
  isRough = true

  /** @param ports The cluster's. @param host The mirror's. */
  constructor(
    private readonly ports: Ports,
    private readonly host: Ports,
    private readonly nowMs: () => number,
    private readonly random: KeyedRandom,
  ) {}

  write(): void {
    const { random, versions } = this
    const key = MODEL_KEYS[random.below(random.chance(0.7) ? 8 : MODEL_KEYS.length)]!
    const value = random.chance(0.4) ? undefined : String(versions.length)
    const wallMs = this.ports.clock.wallMs()
    const expiryMs = value !== undefined && random.chance(0.2) ? wallMs + random.below(15_000) : 0
    const cell = cellOf(key, value, `${wallMs}-${versions.length}-${'0'.repeat(16)}`, expiryMs)
    versions.push({ key, value, cell, expiryMs, atMs: this.nowMs() })
  }

  /** The version that a read returns now. */
  live(key: string): Version | undefined {
    const last = this.versions.findLast((each) => each.key === key)
    const hasExpired = last?.expiryMs && last.expiryMs <= this.ports.clock.wallMs()
    return last?.value === undefined || hasExpired ? undefined : last
  }

  readonly reads = {
    scan: () => this.scan(),
    get: async (key: Buffer) => {
      const found = this.live(key.toString())
      await this.travel(400, 0.05)
      return found?.cell
    },
  }

  watch() {
    const { random, versions } = this
    let told = versions.length
    const lost: Version[] = []
    const next = async (): Promise<SourceEvent> => {
      await this.travel(300, 0.003)
      const isGap = this.chance(0.02)
      if (isGap) await this.travel(3_000, 0)
      const sinceMs = this.host.clock.monotonicMs()
      // A gap loses any of the changes, and a change of nodes repeats some.
      const from = this.chance(0.05) ? Math.max(0, told - random.below(5)) : told
      told = !isGap && this.chance(0.5) ? Math.min(told + 1, versions.length) : versions.length
      const all = versions.slice(from, told)
      const sent = all.filter(() => !isGap || random.chance(0.4))
      lost.push(...all.filter((each) => !sent.includes(each)))
      // A replica that was cut off shows a lost change long after the gap.
      if (this.chance(0.05)) sent.unshift(...lost.splice(0, 1))
      const marks = sent.map(({ value }) => (value && this.chance(0.1) ? ChangeMark.valueless : 0))
      const cells = sent.map(({ cell }, i) => (marks[i] ? cellWithoutValue(cell, 0) : cell))
      const lagMs = this.nowMs() - (versions[told]?.atMs ?? this.nowMs())
      return {
        cells: Buffer.concat(cells),
        marks: Buffer.from(marks),
        signal: isGap ? 'gap' : undefined,
        currentMs: sinceMs - lagMs,
        time: { wallMs: this.ports.clock.wallMs(), sinceMs },
      }
    }
    return { next }
  }

  private async *scan(): AsyncGenerator<Buffer> {
    for (let at = 0; at < MODEL_KEYS.length; at += PAGE_KEYS) {
      const cells = MODEL_KEYS.slice(at, at + PAGE_KEYS).flatMap(
        (key) => this.live(key)?.cell ?? [],
      )
      await this.travel(1_200, 0.02)
      yield Buffer.concat(cells)
    }
  }

  private async travel(msMax: number, failureChance: number): Promise<void> {
    await sleep(this.host.timers, 50 + (this.isRough ? this.random.below(msMax) : 0))
    if (this.chance(failureChance)) throw new CassioError('CASSIO_TIMEOUT', 'no answer')
  }

  private chance(probability: number): boolean {
    return this.isRough && this.random.chance(probability)
  }
}
