import { afterPrefix } from '@cassiopeia/protocol'
import { TERM_BYTES_MAX, type TextSpan, type ViewAnswer, type ViewPosting } from '../../../rows'
import type { ReadMemory } from '../../plan'

/** The most spans of one request. Each costs a replica a seek. */
const SPANS_MAX = 128
/** Requests double up to this many postings, while stale ones keep a page from filling. */
const COUNT_MAX = 2_048
/** Even empty answers are charged, because a charge is what stops an abandoned read. */
const FETCH_BYTES = 64

export type AskReplicas = (spans: readonly TextSpan[], count: number) => Promise<ViewAnswer[]>

/**
 * The united postings of the replicas for some spans of a view's terms, in the order of reading.
 * Answers count only up to the end of the shortest incomplete one, so the queue has no gaps.
 */
export class PostingQueue {
  postings: ViewPosting[] = []
  /** What has not been fetched yet, in ascending order. */
  private spans: TextSpan[] = []
  private chargedBytes = 0

  /** @param terms Ascending and disjoint spans of terms that are not cut. */
  constructor(
    terms: readonly TextSpan[],
    private readonly isReverse: boolean,
    private count: number,
    private readonly memory: ReadMemory | undefined,
    private readonly ask: AskReplicas,
  ) {
    for (const [from, to] of terms) {
      const upper = to.length > TERM_BYTES_MAX ? behind(cut(to)) : to
      const overlaps = cut(from) <= (this.spans.at(-1)?.[1] ?? '')
      this.spans.push([overlaps ? this.spans.pop()![0] : cut(from), upper])
    }
  }

  /** Whether `postings` has all that are left. */
  get isComplete(): boolean {
    return this.spans.length === 0
  }

  async fetch(): Promise<void> {
    const { isReverse, spans } = this
    const asked = isReverse ? spans.slice(-SPANS_MAX).reverse() : spans.slice(0, SPANS_MAX)
    const answers = await this.ask(asked, this.count)
    this.release()
    this.chargedBytes = answers
      .flatMap(({ postings }) => postings)
      .reduce((sum, [term, row]) => sum + term.length + row.length, FETCH_BYTES)
    this.memory?.charge(this.chargedBytes)
    this.count = Math.min(2 * this.count, COUNT_MAX)
    const united = new Map<string, ViewPosting>()
    const ends = [asked.at(-1)![isReverse ? 0 : 1]]
    for (const { postings, isComplete } of answers) {
      for (const posting of postings) united.set(posting[0] + posting[1], posting)
      if (!isComplete) ends.push(boundPast(postings.at(-1)!.join(''), isReverse))
    }
    const end = ends.sort().at(isReverse ? -1 : 0)!
    const keys = [...united.keys()].filter((key) => (isReverse ? key >= end : key < end)).sort()
    for (const key of isReverse ? keys.reverse() : keys) this.postings.push(united.get(key)!)
    this.spans = spansFrom(spans, end, isReverse)
  }

  /** Takes back the charge for the latest answers. */
  release(): void {
    this.memory?.charge(-this.chargedBytes)
    this.chargedBytes = 0
  }

  /** Drops the remaining postings of the partition that is being read. */
  skip(prefix: string): void {
    this.postings = this.postings.filter(([term]) => !term.startsWith(prefix))
    this.spans = spansFrom(this.spans, boundPast(prefix, this.isReverse), this.isReverse)
  }
}

export function cut(term: string): string {
  return term.slice(0, TERM_BYTES_MAX)
}

/** Returns the lowest text above all that have this prefix. */
export function behind(prefix: string): string {
  return afterPrefix(Buffer.from(prefix, 'latin1'))!.toString('latin1')
}

/** Returns the bound at which a read has passed all texts with this prefix. */
export function boundPast(prefix: string, isReverse: boolean): string {
  return isReverse ? prefix : behind(prefix)
}

/** Returns what is left of some spans when a read has reached a bound. */
export function spansFrom(
  spans: readonly TextSpan[],
  bound: string,
  isReverse: boolean,
): TextSpan[] {
  const clip = ([lower, upper]: TextSpan): TextSpan =>
    isReverse ? [lower, bound < upper ? bound : upper] : [bound > lower ? bound : lower, upper]
  return spans.map(clip).filter(([lower, upper]) => lower < upper)
}
