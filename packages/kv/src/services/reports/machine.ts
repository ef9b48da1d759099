/**
 * A request to a machine's port reaches any of its lanes. That lane asks the others, and answers
 * for all of them. Only lanes load this file.
 */
import {
  CassioError,
  type ConsistencyLevel,
  invalid,
  machineAddress,
  machineOf,
  type RepairParams,
  type RepairProgress,
  sum,
} from '@cassiopeia/protocol'
import type { LoopTime } from '../../base/transport/loop-time'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { fieldsOf } from '../../cluster/topology/peer-interface'
import { mergeExpositions, writeExposition } from './exposition'

export interface MachineParts {
  readonly lane: { readonly index: number; readonly cores: number }
  /** This lane's own address. The functions below concern only this lane, too. */
  readonly address: string
  readonly calls: Pick<PeerCalls, 'call'>
  readonly time: Pick<LoopTime, 'nowMs'>
  view(): ClusterView | undefined
  unreadiness(level?: ConsistencyLevel): string | undefined
  metrics(): string
  repair(params: unknown): RepairProgress
}

/** The parameters of the call `lane`. */
interface Question {
  readonly about: 'ready' | 'metrics' | 'repair'
  readonly level?: ConsistencyLevel
  readonly repair?: RepairParams
}

interface Lane {
  readonly index: number
  /** Undefined until the lane has joined. */
  seat?: number
  /** Whether the machine is unready without it: it is lane 0, or has a share of the data. */
  isNeeded: boolean
}

/** A lane that takes longer counts as down. Probes and scrapes usually wait for 5 or 10 s. */
const ANSWER_MS = 2_000
/**
 * A machine that has started is unready for this long while a lane has not joined, because `--add`
 * needs all lanes. Then it is ready anyway: lanes cannot join without a Raft leader.
 */
const JOINING_MS = 30_000

export const LANE_UP = Object.freeze({
  name: 'cassiopeia_lane_up',
  type: 'gauge',
  help: '1 if the lane has answered this scrape, else 0.',
})

/** The machine of this lane. */
export class Machine {
  private readonly probes = new Map<ConsistencyLevel | undefined, Promise<string | undefined>>()

  private readonly startedMs: number

  constructor(private readonly parts: MachineParts) {
    this.startedMs = parts.time.nowMs
  }

  /**
   * Why one of the lanes is not ready; undefined if all are. Everyone may ask, so concurrent
   * callers share one set of calls.
   */
  unreadiness(level?: ConsistencyLevel): Promise<string | undefined> {
    const probe =
      this.probes.get(level) ?? this.probe(level).finally(() => this.probes.delete(level))
    this.probes.set(level, probe)
    return probe
  }

  /** The metrics of all lanes that answer, in Prometheus' format. */
  async metrics(): Promise<string> {
    const lanes = this.lanes()
    const texts = await this.ask<string>(lanes, { about: 'metrics' })
    const samples = lanes.map(({ index }, at) => {
      const labels = { machine: this.address, lane: String(index) }
      return { labels, value: Number(texts[at] !== undefined) }
    })
    const up = writeExposition([{ ...LANE_UP, samples }])
    return mergeExpositions([up, ...texts.filter((text) => text !== undefined)])
  }

  /**
   * Passes a command of repair on to the other lanes, and adds up the progress.
   * @param own This lane's answer to the same command, which has checked the caller's permission.
   * @throws CassioError CASSIO_UNAVAILABLE without a lane's answer: the sums would look complete.
   */
  async repair(repair: RepairParams, own: RepairProgress): Promise<RepairProgress> {
    const lanes = this.lanes().filter((each) => each.isNeeded && !this.isOwn(each))
    const answers = await this.ask<RepairProgress>(lanes, { about: 'repair', repair })
    const silent = lanes[answers.indexOf(undefined)]
    if (silent !== undefined) {
      const message = `lane ${silent.index} of ${this.address} has not reported on its repair`
      throw new CassioError('CASSIO_UNAVAILABLE', message, { applied: 'unknown' })
    }
    const runs = [own, ...(answers as RepairProgress[])]
    const counts = ['total', 'done', 'verified', 'differed', 'cells', 'bytes', 'examined'] as const
    return {
      ...own,
      ...Object.fromEntries(counts.map((name) => [name, sum(runs.map((run) => run[name] ?? 0))])),
      running: runs.some(({ running }) => running),
      failures: runs.flatMap(({ failures }) => failures),
    }
  }

  /** The addresses of the lanes that are members. */
  laneAddresses(): string[] {
    return this.lanes().flatMap(({ seat }) =>
      seat === undefined ? [] : this.parts.view()!.addressOf(seat),
    )
  }

  /** Answers the call `lane`, for this lane alone. */
  async answer(params: unknown): Promise<unknown> {
    const { about, level, repair } = fieldsOf<Question>(params)
    if (about === 'ready') return this.parts.unreadiness(level) ?? null
    if (about === 'metrics') return this.parts.metrics()
    if (about === 'repair') return this.parts.repair(repair)
    throw invalid('the call is malformed')
  }

  private async probe(level?: ConsistencyLevel): Promise<string | undefined> {
    if (this.parts.view() === undefined) return this.parts.unreadiness(level)
    const joining = this.lanes().find(({ seat }) => seat === undefined)
    if (joining !== undefined && this.parts.time.nowMs < this.startedMs + JOINING_MS) {
      return `lane ${joining.index}: it has not joined yet`
    }
    const lanes = this.lanes().filter(({ isNeeded }) => isNeeded)
    const reasons = await this.ask<string | null>(lanes, {
      about: 'ready',
      ...(level && { level }),
    })
    const at = reasons.findIndex((reason) => reason !== null)
    return at < 0 ? undefined : `lane ${lanes[at]!.index}: ${reasons[at] ?? 'it does not answer'}`
  }

  /** @returns each lane's answer; undefined if it gave none. */
  private ask<Answer>(lanes: readonly Lane[], question: Question): Promise<(Answer | undefined)[]> {
    const view = this.parts.view()
    const askOne = async (lane: Lane) => {
      if (this.isOwn(lane)) return this.answer(question)
      if (lane.seat === undefined || !view!.isLive(lane.seat)) return undefined
      return this.parts.calls
        .call(view!.peers[lane.seat], 'lane', question, ANSWER_MS)
        .catch(() => undefined)
    }
    return Promise.all(lanes.map(askOne)) as Promise<(Answer | undefined)[]>
  }

  /** The lanes that are members, and those that `--cores` asks for. */
  private lanes(): Lane[] {
    const lanes = new Map<number, Lane>()
    const laneAt = (index: number) => {
      if (!lanes.has(index)) lanes.set(index, { index, isNeeded: index === 0 })
      return lanes.get(index)!
    }
    for (let index = 0; index < this.parts.lane.cores; index += 1) laneAt(index)
    const view = this.parts.view()
    for (const seat of view?.everyone ?? []) {
      const member = view!.memberAt(seat)!
      if (machineOf(member) !== machineOf(view!.memberAt(view!.ownIndex)!)) continue
      const lane = laneAt(member.lane ?? 0)
      // A lane that has lost its directory is two members. Either may be the one that runs.
      if (lane.seat === undefined || view!.isLive(seat)) lane.seat = seat
      lane.isNeeded ||= member.phase !== 'joined'
    }
    return [...lanes.values()]
  }

  private isOwn({ index }: Lane): boolean {
    return index === this.parts.lane.index
  }

  private get address(): string {
    return machineAddress({ address: this.parts.address, lane: this.parts.lane.index })
  }
}
