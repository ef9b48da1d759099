import type { Timer } from '@cassiopeia/env'
import type { Due } from '@cassiopeia/kv'
import { asUnknown, CassioError, invariant } from '@cassiopeia/protocol'
import type { LeaderAnswer, LeaderRequest } from './leader-request'

/** A request at the leader of its CQL partition. It ends once, at the latest at its deadline. */
export class Job implements Due {
  dueIndex = -1
  isOver = false
  /**
   * Set from the moment at which a header with the job's change is proposed, unless that header is
   * known to be refused. Such a job is never decided again, and its errors say 'unknown'.
   */
  mayBeApplied = false
  /** The answer to the job's failed condition shows the partition's first row. */
  needsFirstRow = false
  /** A read for several jobs was refused, and this job may be the cause. */
  isAlone = false
  /** The job leaves its queue for this time after the round: see `ConditionRules.waitMs`. */
  waitMs = 0
  /** Ends that wait. */
  timer: Timer | undefined

  constructor(
    readonly request: LeaderRequest,
    readonly weight: number,
    readonly dueMs: number,
    private readonly onAnswer: (answer: LeaderAnswer) => void,
    private readonly onError: (error: unknown) => void,
    private readonly onEnd: (job: Job) => void,
  ) {}

  onDue(): void {
    this.fail(new CassioError('CASSIO_TIMEOUT', "the partition's leader has not decided in time"))
  }

  answer(answer: LeaderAnswer): void {
    if (this.isOver) return
    invariant(answer.kind === 'applied' || !this.mayBeApplied, 'a proposed change has not failed')
    this.end()
    this.onAnswer(answer)
  }

  /** Whatever `error` says about its own request, the job's error says whether the job applies. */
  fail(error: unknown): void {
    if (this.isOver) return
    this.end()
    this.onError(this.mayBeApplied ? inDoubt(error) : notApplied(error))
  }

  private end(): void {
    this.isOver = true
    this.timer?.cancel()
    this.onEnd(this)
  }
}

/** Returns an error that says that the statement may have taken effect. */
export function inDoubt(error: unknown): CassioError {
  if (error instanceof CassioError) return asUnknown(error)
  return new CassioError('CASSIO_INTERNAL', String(error), { applied: 'unknown' })
}

function notApplied(error: unknown): unknown {
  if (!(error instanceof CassioError) || error.applied === 'none') return error
  const { code, message, causes, advice } = error
  return new CassioError(code, message, { causes, advice }, { cause: error })
}
