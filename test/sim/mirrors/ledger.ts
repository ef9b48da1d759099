import type { CassioClient } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { CassioError, parseStamp } from '@cassiopeia/protocol'

export type Copy = ReadonlyMap<string, { readonly stamp: string; readonly value: unknown }>

interface Write {
  /** Undefined for a delete. */
  readonly value: string | undefined
  readonly beganMs: number
  readonly expiresAtMs: number | undefined
  /** Both are set once it is acknowledged. */
  endedMs?: number
  stamp?: string
}

const KEYS = 60
const TTL_MS_MAX = 20_000
/** A mirror learns the nodes' time with a delay, and removes expired keys by a timer. */
const EXPIRY_ERROR_MS = 1_500
/** Values of this size reach a feed without their content. */
const LARGE_BYTES = 70_000

/** Makes writes, remembers them, and judges copies by them. */
export class Ledger {
  readonly faults: string[] = []
  acknowledged = 0
  checks = 0
  /** Until a node's clock has been wrong, no key may leave a mirror before its expiry. */
  areClocksRight = true
  readonly expiredAfterMs = TTL_MS_MAX + 2 * EXPIRY_ERROR_MS
  private readonly writes = new Map<string, Write[]>()
  private readonly random: KeyedRandom
  private count = 0

  constructor(
    seed: number,
    private readonly prefix: string,
    private readonly nowMs: () => number,
    private readonly wallMs: () => number,
  ) {
    this.random = new KeyedRandom(seed, 'mirror writes')
  }

  fault(text: string): void {
    if (this.faults.length < 5) this.faults.push(`at ${Math.round(this.nowMs())}: ${text}`)
  }

  /** Sets or deletes a key, sometimes atomically. Some keys are hot, and others rarely change. */
  async write(client: CassioClient): Promise<void> {
    const { random } = this
    const key = `${this.prefix}${random.below(random.chance(0.5) ? 6 : KEYS)}`
    this.count += 1
    const padding = ' '.repeat(random.chance(0.01) ? LARGE_BYTES : 0)
    const value = random.chance(0.3) ? undefined : `${this.count}${padding}`
    const expires = value !== undefined && random.chance(0.2)
    const expiresAtMs = expires
      ? this.wallMs() + 1_000 + random.below(TTL_MS_MAX - 1_000)
      : undefined
    const write: Write = { value, beganMs: this.nowMs(), expiresAtMs }
    this.writes.set(key, [...(this.writes.get(key) ?? []), write])
    const when = random.chance(0.25) ? { ifAbsent: true } : {}
    try {
      const receipt = await (value === undefined
        ? client.del(key)
        : client.set(key, value, { expiresAtMs, ...when }))
      if (receipt.applied === false)
        this.writes.set(
          key,
          this.writes.get(key)!.filter((each) => each !== write),
        )
      else {
        write.endedMs = this.nowMs()
        write.stamp = sortable(receipt.stamp)
        this.acknowledged += 1
      }
    } catch (error) {
      // It may take effect at any time, or never.
      if (!(error instanceof CassioError)) throw error
    }
  }

  /** Checks that a copy has every write that was acknowledged more than `staleMs` ago. */
  check(name: string, copy: Copy, staleMs: number): void {
    const promisedMs = this.nowMs() - staleMs
    const wallMs = this.wallMs()
    for (const [key, writes] of this.writes) {
      const due = writes.filter(({ endedMs = Infinity }) => endedMs < promisedMs)
      const last = due.reduce<Write | undefined>(
        (a, b) => (a && a.stamp! > b.stamp! ? a : b),
        undefined,
      )
      const entry = copy.get(key)
      const blame = (what: string) =>
        this.fault(`${name}, ${staleMs} ms stale: ${key} ${what}; due: ${describe(last)}`)
      if (entry !== undefined) {
        const write = writes.find(({ value }) => value === entry.value)
        const { expiresAtMs = Infinity } = write ?? {}
        if (write === undefined) blame('has a value that was never written')
        else if (this.areClocksRight && expiresAtMs < wallMs - EXPIRY_ERROR_MS) blame('has expired')
        else if (last && write !== last && sortable(entry.stamp) < last.stamp!) {
          blame(`has the old version ${entry.stamp}`)
        }
      } else if (last !== undefined) {
        const mayRemove = ({ value, expiresAtMs }: Write) =>
          value === undefined ||
          (expiresAtMs !== undefined &&
            (!this.areClocksRight || expiresAtMs < wallMs + EXPIRY_ERROR_MS))
        const mayWin = ({ stamp }: Write) => stamp === undefined || stamp >= last.stamp!
        // A write that overlaps may have been seen under another stamp than that of its receipt.
        const overlaps = ({ endedMs = Infinity }: Write) => endedMs >= last.beganMs
        if (!writes.some((each) => mayRemove(each) && (mayWin(each) || overlaps(each))))
          blame('is missing')
      }
      if (last !== undefined) this.checks += 1
    }
  }

  /** @returns how a mirror, and the stamps that its reader has collected, differ from a scan. */
  compare(
    name: string,
    copy: Copy,
    replayed: ReadonlyMap<string, string>,
    scanned: Copy,
  ): string[] {
    return [...this.writes.keys()].flatMap((key) => {
      const [own, wanted] = [copy.get(key), scanned.get(key)]
      if (own?.stamp !== wanted?.stamp || own?.value !== wanted?.value) {
        return `${name}: ${key} is ${own?.stamp}, but a scan gives ${wanted?.stamp}`
      }
      const stamp = replayed.get(key)
      return stamp === own?.stamp
        ? []
        : `${name}: changes() left ${key} at ${stamp}, not ${own?.stamp}`
    })
  }
}

function sortable(stamp: string): string {
  return parseStamp(stamp).toString('hex')
}

function describe(write: Write | undefined): string {
  return JSON.stringify(write && { ...write, value: write.value?.trim() })
}
