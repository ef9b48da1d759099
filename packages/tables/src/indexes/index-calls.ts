import type { IndexAccess, IndexRequest, NearestRequest, Table } from '@cassiopeia/cql'
import {
  type AnsweredPartition,
  assignReplicas,
  type ClusterView,
  checkReplicas,
  confirmNext,
  MAP_WAIT_MS,
  ScanHedge,
} from '@cassiopeia/kv'
import { BoundedMap, CassioError, type ConsistencyCode, keyspaceNumber } from '@cassiopeia/protocol'
import { consistencyOf } from '../rows/levels'
import { tableGoneError } from '../rows/table-gone'
import type { Cleaner } from './cleaner'
import { findCandidates } from './find-candidates'
import type { IndexParts } from './index-parts'
import { hasBit, LookUp } from './look-up'
import { findViewPostings } from './view-postings'

export const INDEX_METHOD = 'table-candidates'
/** Choosing replicas for all partitions costs more than a look-up, so a choice is kept this long. */
const CHOICE_MS = 1_000
const CHOICES_MAX = 64
const NOT_BUILT = new CassioError('CASSIO_UNAVAILABLE', 'the index is not built yet')

export interface IndexCall {
  readonly epoch: number
  readonly table: number
  /** The first partition of the table's keyspace. `bitmap` counts from it. */
  readonly base: number
  readonly bitmap: Uint8Array
  readonly request: IndexRequest
}

/** See `VectorSearch`. */
export interface NearestFinder {
  find(lookUp: LookUp, request: NearestRequest): Promise<unknown>
  tick(): void
  close(): Promise<void>
}

interface Choice {
  readonly view: ClusterView
  readonly untilMs: number
  readonly base: number
  readonly members: readonly { readonly seat: number; readonly bitmap: Buffer }[]
  readonly moving: readonly AnsweredPartition[]
}

/** The calls to the members of one `Choice`. */
interface FanOut {
  /** Never fails. The answers count only if no member has failed. */
  readonly answers: Promise<unknown[]>
  readonly pending: ReadonlySet<number>
  readonly failed: ReadonlyMap<number, unknown>
}

type Ask = Parameters<IndexAccess['ask']>

/**
 * Carries look-ups from a coordinator to the replicas. It chooses replicas as a scan does, and sends
 * each one call for all its partitions. If a replica fails, is slow or lacks the index, another is
 * asked.
 */
export class IndexCalls {
  private readonly choices = new BoundedMap<Choice>({ entriesMax: CHOICES_MAX })

  constructor(
    private readonly parts: IndexParts,
    private readonly cleaner: Cleaner,
    private readonly vectors: () => NearestFinder,
  ) {}

  /** See `IndexAccess.ask`. */
  async ask(...[table, tokens, request, execution]: Ask): Promise<unknown[] | undefined> {
    const { node, membership, schema, ports } = this.parts
    const failed = new Map<number, unknown>()
    const hedge = new ScanHedge(ports.timers)
    const level = consistencyOf(execution.level)
    while (node.nowMs() < execution.deadlineMs) {
      if (schema().isRetired(table.number)) throw tableGoneError()
      const { view } = node
      try {
        const choice = this.choose(table, tokens, level, failed)
        const fanOut = this.askAll(choice, table, request, execution.deadlineMs)
        const chooseAgain = () => {
          this.choices.clear()
          return this.choose(table, tokens, level, failed).members.map(({ seat }) => seat)
        }
        const answers = await hedge.wait(
          view,
          fanOut.answers,
          () => [...fanOut.pending],
          chooseAgain,
        )
        if (answers === undefined || fanOut.failed.size > 0) {
          this.choices.clear()
          for (const [seat, error] of fanOut.failed) failed.set(seat, error)
          // Seats and replicas may have changed.
          if (view.map !== node.view.map) failed.clear()
          continue
        }
        if (choice.moving.length === 0) return answers
        const timeoutMs = execution.deadlineMs - node.nowMs()
        await confirmNext(view, level, choice.moving, this.parts.calls, timeoutMs)
        return answers
      } catch (error) {
        if (!isStaleMap(error)) {
          if ([...failed.values()].includes(NOT_BUILT)) return undefined
          if (view.map === node.view.map) throw error
        }
        await membership.reach(view.map.epoch + 1, MAP_WAIT_MS)
        failed.clear()
      }
    }
    throw new CassioError('CASSIO_TIMEOUT', 'the index could not be read before the deadline')
  }

  /** Answers as a replica. @returns null if the index is not built, or is damaged. */
  async serve(call: IndexCall, deadlineMs: number): Promise<unknown> {
    const { membership } = this.parts
    const isBehind = (membership.view?.map.epoch ?? 0) < call.epoch
    if (isBehind) await membership.reach(call.epoch, MAP_WAIT_MS)
    this.check(call)
    const lookUp = new LookUp(this.parts, this.cleaner, call.bitmap, deadlineMs)
    let answer: unknown = null
    try {
      const { request } = call
      if (request.kind === 'view') answer = await findViewPostings(lookUp, request)
      else if (request.kind === 'nearest') answer = await this.vectors().find(lookUp, request)
      else answer = await findCandidates(lookUp, request)
    } catch (error) {
      if ((error as CassioError).code !== 'CASSIO_CORRUPT') throw error
    }
    this.check(call)
    return lookUp.used.every(({ isBuilt }) => isBuilt) ? answer : null
  }

  /** @throws unless this node has the table and the partitions, as the caller assumes. */
  private check({ epoch, table, base, bitmap }: IndexCall): void {
    const { membership, local, schema } = this.parts
    const { view } = membership
    if (view === undefined || view.map.epoch < epoch || schema().isRetired(table)) {
      throw new CassioError('CASSIO_STALE_MAP', `this node is at epoch ${view?.map.epoch ?? 0}`)
    }
    if (view.map.epoch === epoch && local.distrusted.size === 0) return
    const all = Array.from({ length: view.table.partitionCount }, (_, at) => base + at)
    const partitions = all.filter((_, at) => hasBit(bitmap, at))
    checkReplicas(view, epoch, partitions)
    if (!partitions.some((partition) => local.distrusted.has(partition))) return
    throw new CassioError('CASSIO_CORRUPT', 'this replica may have lost rows, and is being rebuilt')
  }

  private askAll(
    { view, base, members }: Choice,
    table: Table,
    request: IndexRequest,
    deadlineMs: number,
  ): FanOut {
    const { node, calls } = this.parts
    const pending = new Set(members.map(({ seat }) => seat))
    const failed = new Map<number, unknown>()
    // The other half of the time is left for another replica.
    const timeoutMs = Math.max(1, (deadlineMs - node.nowMs()) / 2)
    const asked = members.map(({ seat, bitmap }) => {
      const call: IndexCall = { epoch: view.map.epoch, table: table.number, base, bitmap, request }
      const answering =
        seat === view.ownIndex
          ? this.serve(call, deadlineMs)
          : calls.call(view.peers[seat], INDEX_METHOD, call, timeoutMs)
      return answering
        .then(
          (answer) => answer ?? failed.set(seat, NOT_BUILT),
          (error) => failed.set(seat, error),
        )
        .finally(() => pending.delete(seat))
    })
    return { answers: Promise.all(asked), pending, failed }
  }

  /** @throws if too few replicas are left. */
  private choose(
    table: Table,
    tokens: Ask[1],
    level: ConsistencyCode,
    failed: ReadonlyMap<number, unknown>,
  ): Choice {
    const { node } = this.parts
    const { view } = node
    const { partitionCount, partitionBits } = view.table
    const base = keyspaceNumber(table.keyspaceId) * partitionCount
    const partitionOf = (token: bigint) =>
      base + Number((token + 2n ** 63n) >> BigInt(64 - partitionBits))
    const [first, end] = [partitionOf(tokens.lowest), partitionOf(tokens.highest) + 1]
    const name = `${first} ${end} ${level}`
    const known = failed.size === 0 ? this.choices.get(name) : undefined
    const isFresh = known?.view === view && node.nowMs() < known.untilMs
    if (isFresh && known.members.every(({ seat }) => view.isLive(seat))) return known
    const { assignments, moving } = assignReplicas(view, level, first, end, failed)
    const members = Array.from(assignments, ([seat, partitions]) => {
      const bitmap = Buffer.alloc(Math.ceil(partitionCount / 8))
      for (const each of partitions) bitmap[(each - base) >> 3]! |= 1 << ((each - base) & 7)
      return { seat, bitmap }
    })
    const choice = { view, untilMs: node.nowMs() + CHOICE_MS, base, members, moving }
    this.choices.set(name, choice)
    return choice
  }
}

function isStaleMap(error: unknown): boolean {
  return (error as CassioError).code === 'CASSIO_STALE_MAP'
}
