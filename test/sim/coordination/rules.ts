import { WORK_FAILED } from './activities'
import { ARRIVAL_MS, inLineUntilMs, isDisturbed, overMs, pausedMs } from './excuses'
import { type Call, type History, HOLDS, type Hold, isOneOf, LISTENS, NEVER } from './history'
import type { Plan } from './plan'

/** Without faults, a waiter notices within this time that it may continue. */
const NOTICE_MS = 1_500
/** A wait ends this soon after its limit, its signal, or the beginning of `disconnect`. */
const PROMPT_MS = 300
/** If no node answers, a wait may overrun its `waitMs` by this much. A try gets a request's time. */
const OVERRUN_MS = { limit: 1_000, try: 6_000 }

const WAITS = [...HOLDS, ...LISTENS, 'barrier', 'once'] as const

/** Returns what is wrong, in words. */
type Rule = (history: History, plan: Plan) => readonly string[]

const SAFETY = {
  /** Holders exclude each other for as long as they find `signal.aborted` false. */
  exclusion: ({ holds }, plan) =>
    holds.flatMap((hold, index) => {
      if (hold.trustedMs === undefined) return []
      const others = holds
        .slice(0, index)
        .filter(
          ({ call, trustedMs = 0 }) => conflicts(call, hold.call) && trustedMs > hold.grantedMs,
        )
      if (others.length < seatsOf(hold.call, plan)) return []
      return [`${show(hold.call)} holds beside ${others.map(({ call }) => show(call))}`]
    }),

  'fence-order': ({ holds }) =>
    holds.flatMap((hold, index) => {
      if (hold.trustedMs === undefined) return []
      const isWrong = ({ call, fence }: Hold) =>
        hold.call.kind === 'semaphore' || !conflicts(call, hold.call)
          ? call.key === hold.call.key && fence === hold.fence
          : fence >= hold.fence
      const earlier = holds.slice(0, index).find(isWrong)
      return earlier ? [`${show(hold.call)} has no higher fence than ${show(earlier.call)}`] : []
    }),

  /** A holder's writes end before the next holder begins, whether it awaits them or not. */
  'write-after-handover': (history, { ttlMs }) =>
    history.holds.flatMap((hold, index) => {
      const next = history.holds.slice(index + 1).find(({ call }) => conflicts(call, hold.call))
      if (next === undefined) return []
      // A disturbed holder may lose the lock while it waits for its writes.
      const isLate = (write: Call) =>
        write.outcome === 'ok' &&
        write.endedMs > next.grantedMs &&
        !isDisturbed(history, write, write.beganMs - ttlMs)
      const late = hold.writes.find(isLate)
      if (late === undefined) return []
      const how = late.client.disconnectingMs === late.beganMs ? 'disconnect' : 'release'
      return [`after a ${how}, ${show(late)} ended later than ${show(next.call)}`]
    }),

  'one-result': ({ calls, holds }) => {
    const done = calls.filter(({ kind, outcome }) => kind === 'once' && outcome === 'ok')
    return done.flatMap((call) => {
      const { result } = done.find(({ key }) => key === call.key)!
      const hasWorked = holds.some((hold) => hold.call.key === call.key && hold.call.id === result)
      if (hasWorked && call.result === result) return []
      return [`${show(call)} got '${call.result}', and the first caller '${result}'`]
    })
  },

  /** No work begins after a caller has got the result. */
  'work-repeated': ({ calls, holds }) =>
    holds.flatMap(({ call, grantedMs, trustedMs }) => {
      if (call.kind !== 'once' || trustedMs === undefined) return []
      const done = calls.find(
        ({ key, outcome, endedMs }) =>
          key === call.key && outcome === 'ok' && endedMs < Math.min(grantedMs, call.beganMs),
      )
      return done ? [`${show(call)} worked after ${show(done)}`] : []
    }),

  /** `leader` names the program that leads throughout, and never one that has gone. */
  'wrong-leader': (history, plan) =>
    succeeded(history, 'leader').flatMap((call) => {
      const leading = history.holds.find(
        (hold) =>
          hold.call.key === call.key &&
          hold.grantedMs < call.beganMs &&
          (hold.trustedMs ?? 0) > call.endedMs,
      )
      const possible = leading ? [leading.call] : rivalsOf(history, call, plan)
      const isRight =
        call.result === undefined ? !leading : possible.some(({ id }) => id === call.result)
      return isRight ? [] : [`${show(call)} named '${call.result}'`]
    }),

  /** A barrier, gate or event lets a caller pass only for a reason. */
  'false-pass': (history, plan) => {
    const hasReason = (call: Call) =>
      call.kind === 'barrier'
        ? rivalsOf(history, call, plan).length >= plan.seats - 1
        : announcementsFor(history, call).some(
            ({ beganMs, endedMs, outcome, closedMs = call.kind === 'gate' ? NEVER : endedMs }) =>
              beganMs < call.endedMs && (outcome !== 'ok' || closedMs > call.beganMs),
          )
    return succeeded(history, 'barrier', 'gate', 'event')
      .filter((call) => !hasReason(call))
      .map(show)
  },

  /** `disconnect` lets the writes finish that began before it, and never fails. */
  'cut-short': (history) =>
    history.calls
      .filter((call) => {
        if (call.kind === 'disconnect') return hasFailed(call)
        return call.kind === 'write' && call.outcome === 'CASSIO_CLOSED'
      })
      .map(show),

  'wrong-context': ({ strayCallbacks }) => strayCallbacks,
} satisfies Record<string, Rule>

const PROGRESS = {
  /** In the end every call of a live program has ended. */
  unserved: ({ calls }) => calls.filter((call) => overMs(call) === NEVER).map(show),

  /** A wait ends only by its own limit, its signal or `disconnect`, whatever the cluster does. */
  'gave-up': (history) =>
    history.calls
      .filter((call) => isOneOf(WAITS, call) && hasFailed(call) && !hasOwnCause(call))
      .filter((call) => call.waitMs === undefined || !isDisturbed(history, call))
      // A barrier does not record whom it has counted, so such a caller can neither pass nor wait.
      .filter((call) => !(call.message?.includes('may have counted') && isDisturbed(history, call)))
      // After its work, `once` is a write like others.
      .filter((call) => !(hasWorked(history, call) && isDisturbed(history, call)))
      .map(show),

  'needless-failure': (history) =>
    history.calls
      .filter((call) => !isOneOf(WAITS, call) && hasFailed(call) && !isDisturbed(history, call))
      .filter((call) => call.outcome !== 'CASSIO_CLOSED' || !hasOwnCause(call))
      .map(show),

  'needless-loss': (history, { ttlMs }) =>
    history.holds
      .filter(({ lostMs }) => lostMs !== NEVER)
      .filter(({ call, lostMs }) => !isDisturbed(history, call, lostMs - ttlMs, lostMs))
      .map(({ call, lostMs }) => `${show(call)} was lost at ${Math.round(lostMs)}`),

  /** A limit, a signal or `disconnect` ends a wait on time, also while no node answers. */
  'late-end': (history) =>
    history.calls
      .filter((call) => {
        if (!isOneOf(WAITS, call) || hasWorked(history, call)) return false
        const { beganMs, waitMs = NEVER, abortedMs, client } = call
        const dueMs =
          PROMPT_MS +
          // Callers of a barrier compete for their arrival, which may take many requests.
          (isDisturbed(history, call) || call.kind === 'barrier'
            ? Math.min(
                beganMs + waitMs + OVERRUN_MS[waitMs === 0 ? 'try' : 'limit'],
                abortedMs,
                client.disconnectedMs,
              )
            : Math.min(beganMs + waitMs, abortedMs, client.disconnectingMs))
        return overMs(call) > dueMs + pausedMs(history, call, beganMs, overMs(call))
      })
      .map(show),

  /** A caller is refused only because of callers that live, or that have died lately. */
  'dead-holder': (history, plan) =>
    history.calls
      .filter((call) => isOneOf(HOLDS, call) && call.outcome === 'CASSIO_TIMEOUT')
      .filter((call) => !isDisturbed(history, call))
      .filter((call) => rivalsOf(history, call, plan).length < seatsOf(call, plan))
      .map((call) => `${show(call)}, though no other caller can be in the way`),

  /** Callers are served in the order of their arrival. */
  overtaken: (history) =>
    history.holds.flatMap(({ call }, index) => {
      if (!isOneOf(HOLDS, call) || call.kind === 'semaphore' || isDisturbed(history, call))
        return []
      const later = history.holds
        .slice(0, index)
        .find((hold) => conflicts(hold.call, call) && hold.call.beganMs > call.beganMs + ARRIVAL_MS)
      return later ? [`${show(call)} was served after ${show(later.call)}`] : []
    }),

  /** A waiter notices each announcement, even a gate that closes again at once. */
  'missed-wake-up': (history) =>
    history.calls.flatMap((call) => {
      if (!isOneOf(LISTENS, call)) return []
      const missed = announcementsFor(history, call).find(
        ({ beganMs, endedMs, outcome }) =>
          outcome === 'ok' &&
          beganMs > call.beganMs + NOTICE_MS &&
          endedMs + NOTICE_MS < overMs(call) &&
          !isDisturbed(history, call, call.beganMs, endedMs + NOTICE_MS),
      )
      return missed ? [`${show(call)} missed ${show(missed)}`] : []
    }),

  /** Callers do not stay at a barrier when there are enough of them. */
  'full-barrier': (history, { seats }) => {
    const calm = history.calls.filter((c) => c.kind === 'barrier' && !isDisturbed(history, c))
    return calm.flatMap((call) => {
      const waiting = calm.filter(
        (other) => other.beganMs <= call.beganMs && overMs(other) > call.beganMs + NOTICE_MS,
      )
      return waiting.length < seats ? [] : [waiting.map(show).join(', ')]
    })
  },

  'left-behind': ({ leftovers, clients }) => [
    ...leftovers,
    ...clients
      .filter(({ timersLeft }) => timersLeft > 0)
      .map((life) => `timers of program ${life.program} at ${Math.round(life.disconnectedMs)}`),
  ],
} satisfies Record<string, Rule>

export const RULES = { ...SAFETY, ...PROGRESS }

export type RuleName = keyof typeof RULES

/** Returns the first violation of each rule. */
export function violationsOf(history: History, plan: Plan): string[] {
  return Object.entries<Rule>(RULES).flatMap(([name, rule]) =>
    rule(history, plan)
      .slice(0, 1)
      .map((found) => `${name}: ${found}`),
  )
}

function conflicts(one: Call, other: Call): boolean {
  return one.key === other.key && (one.kind !== 'readLock' || other.kind !== 'readLock')
}

function seatsOf({ kind }: Call, { seats }: Plan): number {
  return kind === 'semaphore' ? seats : 1
}

/** Returns the conflicting calls that may have been in the line during `call`. */
function rivalsOf(history: History, call: Call, { ttlMs }: Plan): Call[] {
  return history.calls.filter(
    (other) =>
      other !== call &&
      isOneOf(WAITS, other) &&
      conflicts(other, call) &&
      other.beganMs <= call.endedMs &&
      inLineUntilMs(history, other, ttlMs) >= call.beganMs,
  )
}

function announcementsFor({ calls }: History, call: Call): Call[] {
  return calls.filter(({ kind, key }) => kind === 'announce' && key === call.key)
}

function succeeded({ calls }: History, ...kinds: Call['kind'][]): Call[] {
  return calls.filter((call) => isOneOf(kinds, call) && call.outcome === 'ok')
}

function hasFailed({ outcome = 'ok' }: Call): boolean {
  return outcome !== 'ok'
}

function hasWorked({ holds }: History, call: Call): boolean {
  return call.kind === 'once' && holds.some((hold) => hold.call === call)
}

/** Whether the program has asked for the call's failure. */
function hasOwnCause({ outcome, beganMs, endedMs, waitMs = NEVER, abortedMs, client }: Call) {
  if (outcome === 'CASSIO_TIMEOUT') return endedMs + 1 >= beganMs + waitMs
  if (outcome === 'CASSIO_ABORTED') return endedMs >= abortedMs
  if (outcome === 'CASSIO_CLOSED') return endedMs >= client.disconnectingMs
  return outcome === WORK_FAILED
}

function show({ id, key, beganMs, endedMs, waitMs, outcome = 'no end', message }: Call): string {
  const limit = waitMs === undefined ? '' : `, waitMs ${waitMs}`
  const times = `${Math.round(beganMs)} to ${Math.round(endedMs)}`
  return `${id} (${key}${limit}, ${times}: ${[outcome, message].filter(Boolean).join(' ')})`
}
