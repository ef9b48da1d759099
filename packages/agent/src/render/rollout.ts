import { BoundedMap, formatDuration } from '@cassiopeia/protocol'
import { quoted } from '../catalog/records'
import { type Data, partsOf, type Source, shrinkages } from './data'
import { findVerdict, type Verdict } from './verdict'

/**
 * Decides which text becomes a rendered configuration file, and when. Pure.
 *
 * The *good* file is the last one that was installed successfully. There are two drafts of the next
 * file. The draft `full` has all current data. The draft `health` has the values of the good file,
 * with the current list of healthy servers. `full` must pass these gates, in this order:
 *
 * 1. The template renders.
 * 2. No host has reported that this change broke its program (a `Verdict`).
 * 3. No list has lost over half of its entries (a shrinkage), unless `SHRINK_DELAY_MS` has passed.
 * 4. The same text has not failed to install recently.
 * 5. A random delay of up to `spreadMs` has passed, so that hosts change one after the other.
 *
 * While a gate blocks `full`, `health` is installed instead, so that a failing server is still
 * removed. In `health`, a shrunken service keeps its old servers. Otherwise gate 3 would block
 * `health` too, and with it the updates of all other services.
 *
 * The delay is the last gate, and is drawn again whenever an earlier gate has blocked. Otherwise
 * the delays of all hosts would run out while that gate blocks, and the next value that passes it
 * would reach all hosts together.
 */

/** Data staler than this changes no file. */
export const STALE_MS_MAX = 60_000
/** How long a list must stay below half of its former size before that is believed. */
const SHRINK_DELAY_MS = 300_000
/** How often the gates are tried while one of them blocks. Far below `STALE_MS_MAX`. */
export const RECHECK_MS = 5_000
/** The pause after a failed change doubles from `RECHECK_MS` up to this. */
const RETRY_MS_MAX = 300_000
/** How many failed texts are remembered: enough for both drafts while a server flaps. */
const FAILURES_MAX = 8

const SOURCE_NAMES: Readonly<Record<string, string>> = {
  names: 'the list of services',
  sql: 'the result of a query',
}

export const OBSTACLES = [
  'incomplete',
  'stale',
  'template',
  'verdict',
  'shrunk',
  'spread',
  'write',
  'check',
  'reload',
  'probe',
] as const

/** Why the file does not have the current data. */
export interface RenderBlocker {
  readonly kind: (typeof OBSTACLES)[number]
  readonly message: string
  readonly exitCode?: number
}

export interface Draft {
  readonly text: string
  readonly data: Data
  /** The sources that have shrunk, and for which `data` has the entries of the last good file. */
  readonly heldBack?: readonly Source[]
}

export interface RolloutInput {
  readonly full: Draft | RenderBlocker
  /** Absent until there has been a good file. */
  readonly health: Draft | RenderBlocker | undefined
  /** The text of the file; undefined if there is no file. */
  readonly present: string | undefined
  readonly good: Data
  readonly verdicts: readonly Verdict[]
  readonly staleMs: number
  /** Whether other files are retried now too. A text that has failed then skips gates 4 and 5. */
  readonly isJoint: boolean
}

export interface Decision {
  /** The draft to install as the good file. Its text may equal the present file's. */
  readonly draft?: Draft | undefined
  /** The obstacle that stops the full draft. */
  readonly obstacle?: RenderBlocker
}

export interface RolloutOptions {
  readonly spreadMs: number
  /** Installs the first text even if a verdict or a shrinkage would block it. */
  readonly accept: boolean
}

interface Failure {
  readonly obstacle: RenderBlocker
  readonly pauseMs: number
  readonly untilMs: number
}

export function isDraft(each: Draft | RenderBlocker | undefined): each is Draft {
  return each !== undefined && 'text' in each
}

export class Rollout {
  /**
   * When the random delay ends. The caller must call `decide` at this time, even while it is
   * debouncing changes. Debouncing ends at the same time on all hosts, so all hosts would install
   * together if they waited for its end.
   */
  dueMs: number | undefined
  private isAccepting: boolean
  private shrunkSinceMs = new Map<Source, number>()
  private readonly failures = new BoundedMap<Failure>({ entriesMax: FAILURES_MAX })

  constructor(private readonly options: RolloutOptions) {
    this.isAccepting = options.accept
  }

  /** @param chance A random number in [0, 1). */
  decide(facts: RolloutInput, nowMs: number, chance: number): Decision {
    const { full, health, present, staleMs } = facts
    if (staleMs > STALE_MS_MAX && present !== undefined) {
      this.dueMs = undefined
      this.shrunkSinceMs.clear()
      const message = `the data is more than ${formatDuration(STALE_MS_MAX)} old`
      return { obstacle: { kind: 'stale', message } }
    }
    this.noteShrinkages(facts, nowMs)
    const fallback = isDraft(health) && !this.gate(health, facts, nowMs) ? health : undefined
    const obstacle = isDraft(full) ? this.gate(full, facts, nowMs) : full
    if (obstacle !== undefined) {
      this.dueMs = undefined
      return { draft: fallback, obstacle }
    }
    const draft = full as Draft
    const isOnlyHealth = isDraft(health) && health.text === draft.text
    const isUrgent = this.isAccepting || (facts.isJoint && !!this.failures.get(draft.text))
    if (health !== undefined && !isOnlyHealth && draft.text !== present && !isUrgent) {
      this.dueMs ??= nowMs + chance * this.options.spreadMs
      if (nowMs < this.dueMs) {
        const message = `new values wait for up to ${formatDuration(this.options.spreadMs)}`
        return { draft: fallback, obstacle: { kind: 'spread', message } }
      }
    }
    this.dueMs = undefined
    this.isAccepting = false
    return { draft }
  }

  /** Whether this source may shrink: `accept` applies, or the shrinkage has lasted long enough. */
  mayShrink(source: Source, nowMs: number): boolean {
    const sinceMs = this.shrunkSinceMs.get(source) ?? nowMs
    return this.isAccepting || nowMs - sinceMs >= SHRINK_DELAY_MS
  }

  /**
   * Records that a text could not be put into use. It is tried again after a pause.
   * @param isJoint Keeps the pause as long as it was: the attempt was due to another file.
   */
  failed(text: string, obstacle: RenderBlocker, nowMs: number, isJoint: boolean): void {
    const before = this.failures.get(text)?.pauseMs
    const factor = isJoint ? 1 : 2
    const pauseMs = before === undefined ? RECHECK_MS : Math.min(before * factor, RETRY_MS_MAX)
    this.failures.setNewest(text, { obstacle, pauseMs, untilMs: nowMs + pauseMs })
  }

  /** Postpones `dueMs` by the time that an installation took, so that hosts stay spread out. */
  took(ms: number): void {
    if (this.dueMs !== undefined) this.dueMs += ms
  }

  succeeded(text: string): void {
    this.failures.delete(text)
  }

  forgetFailures(): void {
    this.failures.clear()
  }

  private noteShrinkages({ full, health, good }: RolloutInput, nowMs: number): void {
    const all = [full, health].filter(isDraft).flatMap(({ data, heldBack = [] }) => {
      return [...heldBack, ...shrinkages(data, good).map(({ source }) => source)]
    })
    const since = this.shrunkSinceMs
    this.shrunkSinceMs = new Map(all.map((source) => [source, since.get(source) ?? nowMs]))
  }

  private gate(draft: Draft, facts: RolloutInput, nowMs: number): RenderBlocker | undefined {
    const failure = this.failures.get(draft.text)
    const isPaused = failure !== undefined && nowMs < failure.untilMs && !facts.isJoint
    const recentFailure = isPaused ? failure.obstacle : undefined
    if (this.isAccepting) return recentFailure
    return verdictOn(draft, facts) ?? this.shrinkageOf(draft, facts, nowMs) ?? recentFailure
  }

  private shrinkageOf(
    { data }: Draft,
    { good }: RolloutInput,
    nowMs: number,
  ): RenderBlocker | undefined {
    const shrunk = shrinkages(data, good).find(({ source }) => !this.mayShrink(source, nowMs))
    if (shrunk === undefined) return undefined
    const [kind, name] = partsOf(shrunk.source)
    const what = SOURCE_NAMES[kind] ?? `the ${kind} ${quoted(name)}`
    const message =
      `${what} has shrunk from ${shrunk.before} to ${shrunk.after}; ` +
      'it is accepted after 5 minutes, or with --accept'
    return { kind: 'shrunk', message }
  }
}

function verdictOn({ data }: Draft, { verdicts, good }: RolloutInput): RenderBlocker | undefined {
  const verdict = findVerdict(verdicts, data, good)
  if (verdict === undefined) return undefined
  const keys = verdict.changes.slice(0, 3).map(([key]) => quoted(key))
  const message =
    `the change of ${keys.join(', ')} broke the program on ${verdict.host}; ` +
    'write a better value, or delete the verdict'
  return { kind: 'verdict', message }
}

/** Gathers changes until there is a pause of `minMs`, or until the first is `maxMs` old. */
export class Debouncer {
  /** When the gathered changes are due; undefined if there are none. */
  dueMs: number | undefined
  private firstMs = 0

  constructor(
    private readonly minMs: number,
    private readonly maxMs: number,
  ) {}

  changed(nowMs: number): void {
    if (this.dueMs === undefined) this.firstMs = nowMs
    this.dueMs = Math.min(nowMs + this.minMs, this.firstMs + this.maxMs)
  }

  taken(): void {
    this.dueMs = undefined
  }
}
