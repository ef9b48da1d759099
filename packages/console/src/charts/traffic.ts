/** Computes rates from two answers of `GET /v1/traffic`. A restart resets a node's counters. */

import type { MemberTraffic, Percentiles } from '@cassiopeia/protocol'

export interface Traffic {
  readonly atMs: number
  readonly members: readonly MemberTraffic[]
}

export interface Rates {
  readonly reads: number
  readonly writes: number
  readonly failures: number
}

export interface Moment {
  readonly atMs: number
  /** The sum over all members, per second; null if no member has a rate for this interval. */
  readonly rates: Rates | null
  /** The highest p99 of any member, because percentiles of several members cannot be added up. */
  readonly readP99Ms: number | null
  readonly writeP99Ms: number | null
}

const COUNTERS = ['reads', 'writes', 'failures'] as const

/** A member's rates per second. Undefined if the member restarted, or an answer lacks it. */
export function ratesOf(before: Traffic, after: Traffic, id: string): Rates | undefined {
  const seconds = (after.atMs - before.atMs) / 1_000
  const [from, to] = [before, after].map(({ members }) => members.find((each) => each.id === id))
  if (from === undefined || to === undefined || seconds <= 0) return undefined
  if ((to.uptimeMs ?? 0) < (from.uptimeMs ?? 0)) return undefined
  const rates = COUNTERS.map((name) => {
    const [earlier, later] = [from[name], to[name]]
    return earlier === null || later === null ? Number.NaN : (later - earlier) / seconds
  })
  if (!rates.every((rate) => rate >= 0)) return undefined
  const [reads, writes, failures] = rates as [number, number, number]
  return { reads, writes, failures }
}

export function momentOf(before: Traffic, after: Traffic): Moment {
  const known = after.members.flatMap(({ id }) => ratesOf(before, after, id) ?? [])
  const sum = (name: keyof Rates) => known.reduce((total, rates) => total + rates[name], 0)
  return {
    atMs: after.atMs,
    rates:
      known.length === 0
        ? null
        : { reads: sum('reads'), writes: sum('writes'), failures: sum('failures') },
    readP99Ms: slowest(after.members.map(({ readMs }) => readMs)),
    writeP99Ms: slowest(after.members.map(({ writeMs }) => writeMs)),
  }
}

function slowest(all: readonly (Percentiles | null)[]): number | null {
  const known = all.flatMap((each) => each?.p99 ?? [])
  return known.length === 0 ? null : Math.max(...known)
}
