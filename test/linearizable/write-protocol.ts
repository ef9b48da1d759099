/**
 * An exhaustive model of plain writes, reads and Paxos rounds on one key at QUORUM. `WriteCore` and
 * `Lineage` are the real ones. Replicas, read repair and rounds are modelled.
 *
 * A step delivers one request. Its coordinator may then act on any subset of its answers, since the
 * others may be late. These reductions keep the search small:
 *
 * - A call begins at its first delivery, and ends as early as it can. That is strictest to judge.
 * - Whenever a quorum has the same cell, an extra get returns its value.
 * - A read or a prepare reaches exactly a quorum. A cell whose sender has moved on is still
 *   delivered, unless it is too old for the replica.
 * - States that differ only in the order of the replicas are visited once.
 * - First stamps come in every order. A later stamp is just above those that its coordinator knows,
 *   or above all stamps.
 *
 * Not modelled: restarts, moves, locks, `defers`, ballots promised in advance, and client retries.
 */
import { ConsistencyLevel, momentOf, ReplicaOutcome, rowQuorum } from '@cassiopeia/protocol'
import { WriteCore, WriteStep } from '../../packages/kv/src/replication/coordinator/write-core'
import { Lineage } from '../../packages/kv/src/replication/paxos/proposer/lineage'
import type { KeyPast } from '../../packages/kv/src/replication/replica/recent-cells'

export type Kind = 'set' | 'get' | 'increment'
export type Bug =
  | 'every dominated write is restamped'
  | 'a dominated repair counts as held'
  | 'replicas dispute nothing'
  | 'replicas forget repairs'
  | 'a forgotten operation runs again'
  | 'a forgotten write counts as done'
  | 'a stamp check ignores the stamps'
  | 'an older write counts as overwriting'

export interface Scenario {
  readonly replicas: number
  readonly calls: readonly Kind[]
  /** The most Paxos rounds of all calls together. A call that needs more stays unanswered. */
  readonly rounds: number
  /**
   * What a set does instead of an inquiry, which needs all replicas. 'check': it reads the stamps
   * first (`stamp-check.ts`). 'wait': it runs further rounds until it is overwritten (`retries.ts`).
   */
  readonly instead?: 'check' | 'wait' | undefined
  readonly bug?: Bug
}

interface Cell {
  readonly stamp: number
  readonly value: number
  readonly changed: number
  /** The key's record: the stamp of the last plain write, and the results since then, by call. */
  readonly since: number
  readonly done: Readonly<Record<number, number>>
  /** Set if a round has written the cell. */
  readonly parent?: number
}

export type Request =
  | { readonly type: 'read' | 'prepare' | 'inquire'; readonly stamp: number }
  | { readonly type: 'write' | 'repair' | 'accept'; readonly stamp: number; readonly cell: Cell }

export interface Answer {
  readonly outcome: ReplicaOutcome
  readonly above?: number
  readonly isDisputed?: boolean
  readonly cell?: Cell
}

export interface Replica {
  /** The accepted cells. The store has the last one. */
  readonly cells: readonly Cell[]
  readonly promise: number
  /** The highest stamp of a cell that came from a round, or has lifted a promise. */
  readonly disputed: number
}

/** A replica with its undelivered requests and its answers, both by call. */
interface Site {
  readonly replica: Replica
  readonly inbox: readonly (readonly Request[])[]
  readonly answers: readonly (Answer | undefined)[]
}

interface Call {
  readonly request?: Request
  readonly isAbove?: boolean
  /** See `Task.freshFrom`. */
  readonly freshFrom?: number | undefined
  /** Earlier attempts: a plain write's stamp, and the results of rounds by their ballots. */
  readonly sent?: number
  readonly results?: Readonly<Record<number, number>>
  readonly answer?: number | 'unknown'
}

/** One way to order the calls so far: the key's value, and each call's result once it has run. */
type Order = readonly [value: number, results: readonly (number | 'idle' | 'open' | 'ended')[]]

interface State {
  readonly sites: readonly Site[]
  readonly calls: readonly Call[]
  readonly rounds: number
  readonly orders: readonly Order[]
}

const { applied, dominated, promised, serialStands } = ReplicaOutcome
const ABSENT: Cell = { stamp: 0, value: 0, changed: 0, since: 0, done: {} }
export const EMPTY: Replica = { cells: [ABSENT], promise: 0, disputed: 0 }
/** A stamp is a multiple of this, plus the number of its call. */
const TICK = 10

const textOf = (stamp: number) => String(stamp).padStart(16, '0').padEnd(32, '0')
const valueOfSet = (id: number) => 100 * (id + 1)
const awaits = ({ request }: Call, { type, stamp }: Request) =>
  request?.type === type && request.stamp === stamp
const replaced = <T>(list: readonly T[], at: number, item: T): T[] =>
  list.map((each, i) => (i === at ? item : each))

export function writeOf(id: number, stamp: number): Request {
  const value = valueOfSet(id)
  const cell = { stamp, value, changed: stamp, since: stamp, done: { [id]: value } }
  return { type: 'write', stamp, cell }
}

export function serve(replica: Replica, request: Request, bug?: Bug): [Replica, Answer] {
  const { cells, promise } = replica
  const { stamp } = request
  const cell = cells.at(-1)!
  if (request.type === 'read') return [replica, { outcome: applied, cell }]
  if (stamp < promise) return [replica, { outcome: promised, above: promise }]
  const newer = { outcome: cell.parent === undefined ? dominated : serialStands, above: cell.stamp }
  if (!('cell' in request)) {
    return [{ ...replica, promise: stamp }, stamp > cell.stamp ? { outcome: applied, cell } : newer]
  }
  const isPlain = request.cell.parent === undefined
  const disputed = Math.max(replica.disputed, isPlain && promise === 0 ? 0 : stamp)
  const next = {
    cells: stamp > cell.stamp ? [...cells, request.cell] : cells,
    promise: 0,
    disputed,
  }
  const remembers = isPlain && bug !== 'replicas forget repairs'
  if (stamp >= cell.stamp || (remembers && cells.some((each) => each.stamp === stamp))) {
    return [next, { outcome: applied }]
  }
  return [next, { ...newer, isDisputed: disputed > stamp && bug !== 'replicas dispute nothing' }]
}

function reportOf({ cells, promise }: Replica, to: number): KeyPast {
  const past = cells.map(({ stamp, changed, since, parent }) => ({
    stamp: textOf(stamp),
    isCertain: true,
    ...(parent !== undefined && {
      round: { changed: textOf(changed), since: momentOf(textOf(since)), parent: textOf(parent) },
    }),
  }))
  const isClosed = promise > to || cells.at(-1)!.stamp >= to
  return { cells: past.filter(({ stamp }) => stamp <= textOf(to)), isRemembered: true, isClosed }
}

function permutations(items: readonly number[]): number[][] {
  if (items.length === 0) return [[]]
  return items.flatMap((a) => permutations(items.filter((b) => b !== a)).map((p) => [a, ...p]))
}

/** Visits every state. Stops at a schedule that is not linearizable, or ends a call as unknown. */
export function explore(scenario: Scenario): { states: number; schedule: string[] | undefined } {
  const { calls: kinds, replicas, instead, bug } = scenario
  const seats = Array.from({ length: replicas }, (_, seat) => seat)
  const quorum = rowQuorum({ factor: replicas }, seats, ConsistencyLevel.QUORUM)
  const { required } = quorum.joint
  const core = new WriteCore()
  core.isLinearizable = true
  const anyStamp = Buffer.alloc(16)

  // Equal parts of states share one object, so that their transitions can be cached.
  const byText = new Map<string, object>()
  const numbers = new Map<object, number>()
  const cache = new Map<string, unknown>()
  function shared<T extends object>(part: T): T {
    if (numbers.has(part)) return part
    const text = JSON.stringify(part)
    if (!byText.has(text)) {
      byText.set(text, part)
      numbers.set(part, numbers.size)
    }
    return byText.get(text) as T
  }
  const numberOf = (part?: object) =>
    part ? (numbers.get(part) ?? numbers.get(shared(part))!) : -1
  function cached<T>(key: string, compute: () => T): T {
    if (!cache.has(key)) cache.set(key, compute())
    return cache.get(key) as T
  }

  /** The judge. Changes or drops each order, and then lets the open calls run in every way. */
  function judge(orders: readonly Order[], event: string, change: (order: Order) => Order | false) {
    return cached(`${event} ${numberOf(orders)}`, (): readonly Order[] => {
      const all = new Set(orders.map(change).flatMap((order) => (order ? [shared(order)] : [])))
      for (const [value, results] of all) {
        kinds.forEach((kind, id) => {
          const next = { set: valueOfSet(id), get: value, increment: value + 1 }[kind]
          if (results[id] === 'open') all.add(shared<Order>([next, replaced(results, id, next)]))
        })
      }
      return shared([...all].sort((a, b) => numberOf(a) - numberOf(b)))
    })
  }

  const stampsAbove = (id: number, known: number, top: number) => [
    ...new Set([known, top].map((stamp) => stamp - (stamp % TICK) + TICK + id)),
  ]
  const prepare = (call: Call, stamps: number[]) =>
    stamps.map((stamp): Call => ({ ...call, request: { type: 'prepare', stamp } }))

  function onWritten(id: number, call: Call, answers: Answer[], stamps: number[]): Call[] {
    core.begin(replicas, quorum, false, call.isAbove)
    for (const seat of seats) core.sent(seat)
    for (const [seat, { outcome, isDisputed }] of answers.entries()) {
      core.onOutcome(seat, outcome, anyStamp, 0, isDisputed)
    }
    const step = core.judge()
    if (step === WriteStep.wait) return []
    if (step === WriteStep.written) return [{ answer: valueOfSet(id) }]
    if (step === WriteStep.failed) return [{ answer: 'unknown' }]
    const isForced = bug === 'every dominated write is restamped' && !core.metSerial
    if (step === WriteStep.restamp || isForced) {
      return stamps.map((stamp) => ({ request: writeOf(id, stamp), isAbove: core.isReached }))
    }
    const { stamp } = call.request!
    const fresh = instead === 'check' && { freshFrom: stamp }
    return prepare({ ...fresh, ...(!core.isVoid && { sent: stamp }) }, stamps)
  }

  /** Models `advance`. */
  function propose(id: number, call: Call, found: Cell): Call {
    const { stamp } = call.request!
    const kept = { ...found, stamp, parent: found.changed }
    const first = call.sent ?? Math.min(...Object.keys(call.results ?? {}).map(Number))
    const isForgotten = first <= found.since && bug !== 'a forgotten operation runs again'
    if (kinds[id] === 'get' || id in found.done || isForgotten) {
      return { ...call, request: { type: 'accept', stamp, cell: kept } }
    }
    const value = kinds[id] === 'set' ? valueOfSet(id) : found.value + 1
    const cell = { ...kept, value, changed: stamp, done: { ...found.done, [id]: value } }
    const results = { ...call.results, [stamp]: value }
    return { ...call, results, request: { type: 'accept', stamp, cell } }
  }

  /** Returns the ways in which a call may continue after these answers. */
  function decide(id: number, call: Call, answers: Answer[], top: number): Call[] {
    const request = call.request!
    const known = Math.max(request.stamp, ...answers.map(({ above = 0 }) => above))
    const stamps = stampsAbove(id, known, top)
    if (request.type === 'write') return onWritten(id, call, answers, stamps)
    if (answers.length !== required) return []
    const isAgreed = answers.every(({ outcome }) => outcome === applied)
    if (request.type === 'repair') {
      const { value, parent } = request.cell
      const isContended = parent !== undefined || answers.some((each) => each.outcome === promised)
      if (!isAgreed && isContended) return prepare({}, stamps)
      const isHeld = isAgreed || bug === 'a dominated repair counts as held'
      return [isHeld ? { answer: value } : { request: { type: 'read', stamp: 0 } }]
    }
    if (!isAgreed) return prepare(call, stamps)
    if (request.type === 'accept') {
      const answer = kinds[id] === 'get' ? request.cell.value : request.cell.done[id]
      if (answer !== undefined) return [{ answer }]
      if (bug === 'a forgotten write counts as done') return [{ answer: valueOfSet(id) }]
      if (kinds[id] === 'set' && instead !== undefined) {
        const { freshFrom = request.stamp } = call
        const isFresh = request.cell.since >= freshFrom
        if (isFresh || (bug === 'an older write counts as overwriting' && call.freshFrom)) {
          return [{ answer: valueOfSet(id) }]
        }
        return instead === 'wait'
          ? prepare({ ...call, freshFrom }, stamps)
          : [{ answer: 'unknown' }]
      }
      return [{ ...call, request: { type: 'inquire', stamp: request.stamp } }]
    }
    const cells = answers.map((each) => each.cell!).sort((a, b) => a.stamp - b.stamp)
    const cell = cells.at(-1)!
    if (request.type === 'prepare') return [propose(id, call, cell)]
    if (kinds[id] === 'set') {
      const above = stampsAbove(
        id,
        bug === 'a stamp check ignores the stamps' ? 0 : cell.stamp,
        top,
      )
      return above.map((stamp) => ({ request: writeOf(id, stamp), isAbove: true }))
    }
    if (cells[0]!.stamp === cell.stamp) return [{ answer: cell.value }]
    return [{ request: { type: 'repair', stamp: cell.stamp, cell } }]
  }

  /** Asks all replicas, or all but one. */
  function inquire(id: number, call: Call, sites: readonly Site[], top: number): Call[] {
    const { stamp } = call.request!
    const sent = call.sent === undefined ? [] : [textOf(call.sent)]
    const rounds = Object.keys(call.results ?? {}).map((ballot) => momentOf(textOf(Number(ballot))))
    const all = sites.map(({ replica }) => reportOf(replica, stamp))
    return [-1, ...seats].flatMap((silent): Call[] => {
      const reports = replaced<KeyPast | undefined>(all, silent, undefined)
      const fate = new Lineage(reports, quorum.joint).fateOf({ sent, rounds })
      if (fate === 'never') return prepare({}, stampsAbove(id, stamp, top))
      if (fate !== 'unknown') return [{ answer: call.results?.[Number(fate.by)] ?? valueOfSet(id) }]
      return reports.every((report) => report?.isClosed) ? [{ answer: 'unknown' }] : []
    })
  }

  /** Sends a call's next request, or passes its answer to the judge. */
  function proceed(state: State, id: number, next: Call): State {
    const { answer } = next
    const isRound = next.request?.type === 'prepare'
    const isOver = answer !== undefined || (isRound && state.rounds === scenario.rounds)
    const call = shared<Call>(isOver ? {} : next)
    const sites = state.sites.map((site) =>
      cached(`send ${id} ${numberOf(call)} ${numberOf(site)}`, () => {
        const request = call.request && shared(call.request)
        const left = site.inbox[id]!.filter((each) => 'cell' in each && each !== request)
        // A replica that has voted for the winning cell needs no repair.
        const holds = request?.type === 'repair' && site.answers[id]?.cell?.stamp === request.stamp
        if (request !== undefined && request.type !== 'inquire' && !holds) left.push(request)
        const answers = replaced(site.answers, id, holds ? shared({ outcome: applied }) : undefined)
        return shared<Site>({ ...site, inbox: replaced(site.inbox, id, left), answers })
      }),
    )
    const end = ([value, results]: Order): Order | false =>
      results[id] === answer && [value, replaced(results, id, 'ended')]
    const orders =
      answer === undefined ? state.orders : judge(state.orders, `end ${id} ${answer}`, end)
    const rounds = state.rounds + (isRound && !isOver ? 1 : 0)
    return { sites, calls: replaced(state.calls, id, call), rounds, orders }
  }

  const topOf = (sites: readonly Site[]) =>
    Math.max(...sites.flatMap(({ replica }) => [replica.promise, replica.cells.at(-1)!.stamp]))

  function deliver(state: State, seat: number, id: number, request: Request): State[] {
    const call = state.calls[id]!
    const isAwaited = awaits(call, request)
    const before = state.sites[seat]!
    const site = cached(`serve ${id} ${numberOf(request)} ${numberOf(before)} ${isAwaited}`, () => {
      const [replica, answer] = serve(before.replica, request, bug)
      const left = before.inbox[id]!.filter((each) => each !== request)
      const answers = isAwaited ? replaced(before.answers, id, shared(answer)) : before.answers
      return shared<Site>({ replica, inbox: replaced(before.inbox, id, left), answers })
    })
    const sites = replaced(state.sites, seat, site)
    let { orders } = state
    if (orders[0]![1][id] === 'idle') {
      orders = judge(orders, `begin ${id}`, ([value, all]) => [value, replaced(all, id, 'open')])
    }
    const { stamp, value } = site.replica.cells.at(-1)!
    const isSeen =
      sites.filter((each) => each.replica.cells.at(-1)!.stamp === stamp).length >= required
    if (isSeen) orders = judge(orders, `get ${value}`, (order) => order[0] === value && order)
    const next = { ...state, sites, orders }
    if (!isAwaited) return [next]
    const own = site.answers[id]!
    const others = sites.flatMap(({ answers }, i) => (i === seat ? [] : (answers[id] ?? [])))
    const top = topOf(sites)
    const ways = cached(`decide ${id} ${top} ${[call, own, ...others].map(numberOf)}`, () => {
      const subsets = [[own]]
      for (const other of others) subsets.push(...subsets.map((subset) => [...subset, other]))
      return [...new Set(subsets.flatMap((subset) => decide(id, call, subset, top)).map(shared))]
    })
    const states = ways.map((way) => proceed(next, id, way))
    if (others.length + 1 < ('cell' in request ? replicas : required)) return [...states, next]
    return states.length > 0 ? states : [proceed(next, id, { answer: 'unknown' })]
  }

  function withoutStale(site: Site, calls: readonly Call[]): Site {
    const floor = Math.max(site.replica.promise - 1, site.replica.cells.at(-1)!.stamp)
    const matters = (id: number) => (each: Request) =>
      each.stamp > floor || awaits(calls[id]!, each)
    if (site.inbox.every((requests, id) => requests.every(matters(id)))) return site
    const inbox = site.inbox.map((requests, id) => requests.filter(matters(id)))
    const key = `drop ${numberOf(site)} ${inbox.map((requests) => requests.map(numberOf)).join(';')}`
    return cached(key, () => shared<Site>({ ...site, inbox }))
  }

  const seen = new Set<string>()
  function search({ sites: all, calls, rounds, orders }: State): string[] | undefined {
    if (orders.length === 0) return []
    const sites = all.map((site) => withoutStale(site, calls))
    const state = { sites, calls, rounds, orders }
    const key = [
      ...sites.map(numberOf).sort(),
      ...calls.map(numberOf),
      rounds,
      numberOf(orders),
    ].join()
    if (seen.has(key)) return undefined
    seen.add(key)
    for (const [id, call] of calls.entries()) {
      const ways = call.request?.type === 'inquire' ? inquire(id, call, sites, topOf(sites)) : []
      for (const way of ways) {
        const rest = search(proceed(state, id, way))
        if (rest) return [`${kinds[id]} ${id}: inquiry`, ...rest]
      }
      for (const seat of seats) {
        if (sites.indexOf(sites[seat]!) < seat) continue
        for (const request of sites[seat]!.inbox[id]!) {
          for (const next of deliver(state, seat, id, request)) {
            const rest = search(next)
            if (rest)
              return [`${kinds[id]} ${id}: ${request.type} ${request.stamp} at ${seat}`, ...rest]
          }
        }
      }
    }
    return undefined
  }

  const empty: Site = {
    replica: EMPTY,
    inbox: kinds.map(() => []),
    answers: kinds.map(() => undefined),
  }
  const writers = [...kinds.keys()].filter((id) => kinds[id] !== 'get')
  // Calls of the same kind are interchangeable.
  const ranks = new Map(
    permutations(writers).map((ids) => [ids.map((id) => kinds[id]).join(), ids]),
  )
  for (const rank of ranks.values()) {
    const orders: Order[] = [[0, kinds.map(() => 'idle' as const)]]
    let state: State = {
      sites: seats.map(() => empty),
      calls: kinds.map(() => ({})),
      rounds: 0,
      orders,
    }
    for (const [id, kind] of kinds.entries()) {
      const reads = kind === 'get' || (kind === 'set' && instead === 'check')
      const stamp = reads ? 0 : (rank.indexOf(id) + 1) * 3 * TICK + id
      const type = reads ? 'read' : 'prepare'
      const request = kind === 'set' && !reads ? writeOf(id, stamp) : ({ type, stamp } as const)
      state = proceed(state, id, { request })
    }
    const schedule = search(state)
    if (schedule) return { states: seen.size, schedule }
  }
  return { states: seen.size, schedule: undefined }
}
