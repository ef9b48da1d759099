import {
  type HotKey,
  type HotKeysReport,
  keyHash,
  keyspaceIdOfKey,
  keyspaceNumber,
} from '@cassiopeia/protocol'
import { FrequentKeys } from './frequent-keys'

/** How many keys are counted. That is enough to catch each key with 1 % of the requests. */
const SIZE = 128
/** Keys with a smaller share of all requests are not reported. */
const SHARE_LEAST = 0.01
/** A report covers the recent past: at least this long, and at most twice this long. */
const SPAN_MS = 30_000
/** On average, one request in this many is sampled. */
const GAP_MEAN = 128.5
/** Keys with fewer samples are not reported, as they may have been sampled by chance. */
const SAMPLES_LEAST = 4

/** Finds the keys for which this node gets the most requests, by sampling 1 request in 128. */
export class HotKeys {
  private recent = new FrequentKeys(SIZE)
  private before = new FrequentKeys(SIZE)
  private recentSinceMs: number
  private beforeSinceMs: number
  /**
   * The number of samples since the node started, by keyspace number. A new keyspace may reuse an
   * old one's number, but gets a new id. The count then begins anew.
   */
  private readonly byKeyspace: ({ id: number; samples: number } | undefined)[] = []
  private left = 1
  private seed = 1

  constructor(nowMs: number) {
    this.recentSinceMs = nowMs
    this.beforeSinceMs = nowMs
  }

  /**
   * Whether to sample the next request. The gaps between samples vary, because requests often come
   * in a regular pattern. A pseudo-random sequence with a fixed seed varies them enough.
   */
  isDue(): boolean {
    this.left -= 1
    if (this.left > 0) return false
    this.seed = (Math.imul(this.seed, 1_664_525) + 1_013_904_223) >>> 0
    this.left = 1 + (this.seed >>> 24)
    return true
  }

  /** Counts a request for the key `source[from..to)`. */
  add(
    source: Buffer,
    from: number,
    to: number,
    isWrite: boolean,
    hash = keyHash(source, from, to),
  ): void {
    this.recent.add(hash, source, from, to, isWrite)
    const id = keyspaceIdOfKey(source, from, to)
    const counted = this.byKeyspace[keyspaceNumber(id)]
    if (counted?.id === id) counted.samples += 1
    else this.byKeyspace[keyspaceNumber(id)] = { id, samples: 1 }
  }

  /** Estimates the requests in a keyspace since the start. */
  requestsIn(id: number): number {
    const counted = this.byKeyspace[keyspaceNumber(id)]
    return counted?.id === id ? Math.round(counted.samples * GAP_MEAN) : 0
  }

  /** Call this about every second. */
  tick(nowMs: number): void {
    if (nowMs < this.recentSinceMs + SPAN_MS) return
    this.before = this.recent
    this.beforeSinceMs = this.recentSinceMs
    this.recent = new FrequentKeys(SIZE)
    this.recentSinceMs = nowMs
  }

  /** The most frequent keys, with requests per second. */
  report(nowMs: number): HotKeysReport {
    const parts = [this.before, this.recent].map((part) => {
      return { requests: part.all, keys: part.list() }
    })
    const { requests, keys } = addHotKeys(parts)
    const factor = GAP_MEAN / Math.max(1, (nowMs - this.beforeSinceMs) / 1000)
    return {
      requests: requests * factor,
      keys: keys
        .filter(({ reads, writes }) => reads + writes >= SAMPLES_LEAST)
        .map(({ hash, key, keyBytes, reads, writes }) => {
          return { hash, key, keyBytes, reads: reads * factor, writes: writes * factor }
        }),
    }
  }
}

/** Adds up the reports of several nodes for the same period. */
export function addHotKeys(reports: readonly HotKeysReport[]): HotKeysReport {
  const requests = reports.reduce((sum, report) => sum + report.requests, 0)
  const sums = new Map<number, HotKey>()
  for (const each of reports.flatMap(({ keys }) => keys)) {
    const { reads = 0, writes = 0 } = sums.get(each.hash) ?? {}
    sums.set(each.hash, { ...each, reads: each.reads + reads, writes: each.writes + writes })
  }
  const rateOf = ({ reads, writes }: HotKey) => reads + writes
  const keys = [...sums.values()]
    .filter((key) => rateOf(key) >= requests * SHARE_LEAST)
    .sort((a, b) => rateOf(b) - rateOf(a))
  return { requests, keys }
}
