import { Deadlines } from '@cassiopeia/kv'
import { CassioError, invariant, KeyMap } from '@cassiopeia/protocol'
import { ReadBudget, type ReadShare } from '../rows/read-budget'
import { GroupRound, type GroupRoundParts } from './group-round'
import type { HeaderPlace } from './header-store'
import { Job } from './job'
import type { LeaderAnswer, LeaderRequest } from './leader-request'
import { Pauses } from './pauses'

/** The most requests that wait for one CQL partition, so that a hot one leaves room for others. */
const QUEUE_JOBS_MAX = 4_096
/** Limits on the requests of all CQL partitions together. One request is always accepted. */
const JOBS_MAX = 16_384
const WEIGHT_MAX = 64 * 1024 * 1024
/** Limits on a group. Deciding this many requests takes a few milliseconds. */
const GROUP_JOBS_MAX = 128
const GROUP_WEIGHT_MAX = 1024 * 1024
/** A SERIAL read counts as this much in a group, because the size of its page is not known yet. */
const READ_WEIGHT = 64 * 1024
const NO_ROWS: LeaderAnswer = Object.freeze({
  kind: 'page',
  page: { partitions: [], next: undefined, openPartitionKey: undefined, hiddenCells: 0, bytes: 0 },
})

/**
 * Queues the requests of each CQL partition, and serves them in groups, one group at a time. Any
 * node may do this for any partition. Callers prefer the leader, so that groups rarely collide.
 */
export class PartitionLeader {
  /** By the header's key as latin1. A partition is listed while its requests are served. */
  private readonly queues = new KeyMap<Job[]>()
  private readonly jobs = new Set<Job>()
  private readonly deadlines: Deadlines
  /** Not the budget of `SELECT`s, because those hold their shares while they wait for a round. */
  private readonly budget: ReadBudget
  private readonly pauses: Pauses
  private weight = 0
  private isClosed = false

  constructor(private readonly parts: GroupRoundParts) {
    this.pauses = new Pauses(parts.ports.timers)
    this.deadlines = new Deadlines(parts.ports.timers, parts.time)
    const readBytes = parts.node.settings.memory.rows.rounds
    this.budget = new ReadBudget(readBytes, parts.ports, parts.time)
  }

  /** @throws CqlError; CassioError, whose `applied` is exact for this request. */
  serve(
    place: HeaderPlace,
    request: LeaderRequest,
    weight: number,
    deadlineMs: number,
  ): Promise<LeaderAnswer> {
    return new Promise((resolve, reject) => {
      if (this.isClosed) throw closedError()
      const pause = request.kind === 'read' ? request.pause : undefined
      const onAnswer = (answer: LeaderAnswer) => {
        if (pause !== undefined) this.pauses.apply(place.name, pause)
        resolve(answer)
      }
      if (pause !== undefined && pause.step !== 'begin') return onAnswer(NO_ROWS)
      const waiting = this.queues.get(place.name)
      const isFull = this.jobs.size >= JOBS_MAX || this.weight + weight > WEIGHT_MAX
      if ((isFull && this.jobs.size > 0) || (waiting?.length ?? 0) >= QUEUE_JOBS_MAX) {
        throw new CassioError('CASSIO_OVERLOADED', 'too many conditions and counters are waiting')
      }
      const job = new Job(request, weight, deadlineMs, onAnswer, reject, this.onEnd)
      this.jobs.add(job)
      this.weight += weight
      this.deadlines.add(job)
      this.enqueue(place, job)
    })
  }

  close(): void {
    this.isClosed = true
    for (const job of this.jobs) job.fail(closedError())
    this.deadlines.close()
    this.pauses.close()
  }

  private readonly onEnd = (job: Job): void => {
    this.jobs.delete(job)
    this.weight -= job.weight
    invariant(this.weight >= 0, 'a job ends once')
    this.deadlines.remove(job)
  }

  private enqueue(place: HeaderPlace, job: Job): void {
    job.waitMs = 0
    const waiting = this.queues.get(place.name)
    if (waiting !== undefined) waiting.push(job)
    else void this.work(place, [job])
  }

  private async work(place: HeaderPlace, queue: Job[]): Promise<void> {
    this.queues.set(place.name, queue)
    // Requests that arrive in the same turn of the event loop share a group.
    await Promise.resolve()
    for (let group = this.takeGroup(queue); group.length > 0; group = this.takeGroup(queue)) {
      // Later reads wait behind a change, so that their pauses cannot starve it.
      const hasChange = group.some(({ request }) => request.kind === 'change')
      const paused = hasChange ? this.pauses.endOf(place.name) : undefined
      try {
        if (paused !== undefined) await paused
        else await this.runRound(place, group)
      } catch (error) {
        for (const job of group) job.fail(error)
      }
      for (const job of group.filter(({ isOver }) => !isOver).reverse()) {
        if (job.waitMs === 0) queue.unshift(job)
        else job.timer = this.parts.ports.timers.after(job.waitMs, () => this.enqueue(place, job))
      }
    }
    invariant(this.queues.get(place.name) === queue, 'a partition has one group at a time')
    this.queues.delete(place.name)
  }

  /** A round reads before it changes anything, so it can begin again if memory is short. */
  private async runRound(place: HeaderPlace, group: readonly Job[]): Promise<void> {
    const demand = this.budget.demandOf(group[0]!.request.subject.table.number)
    const untilMs = Math.max(...group.map(({ dueMs }) => dueMs))
    const attempt = async (share: ReadShare) => {
      const jobs = group.filter((job) => !job.isOver).slice(0, share.isOversized ? 1 : undefined)
      share.mayBecomeOversized = jobs.length === 1
      if (jobs.length > 0) await new GroupRound(this.parts, place, jobs, share).run()
      return share
    }
    const share = await this.budget.run({ demand, untilMs, isReadOnly: false, attempt })
    share.close()
  }

  private takeGroup(queue: Job[]): Job[] {
    const nowMs = this.parts.time.refresh()
    const group: Job[] = []
    let [taken, weight] = [0, 0]
    for (const job of queue) {
      // After a pause of the process, a job may be overdue before its timer fires.
      if (!job.isOver && job.dueMs <= nowMs) job.onDue()
      if (!job.isOver) {
        invariant(!job.mayBeApplied, 'a change that may have been applied is not decided again')
        weight += job.weight + (job.request.kind === 'read' ? READ_WEIGHT : 0)
        const isFull = group.length === GROUP_JOBS_MAX || weight > GROUP_WEIGHT_MAX
        if (group.length > 0 && (isFull || job.isAlone || group[0]!.isAlone)) break
        group.push(job)
      }
      taken += 1
    }
    queue.splice(0, taken)
    return group
  }
}

function closedError(): CassioError {
  return new CassioError('CASSIO_CLOSED', 'the node is stopping')
}
