import {
  Call,
  CassioError,
  encodeFault,
  MALFORMED_COMMAND,
  MessageType,
  readUint32,
} from '@cassiopeia/protocol'
import type { Link } from '../../../base/transport/link'
import type { ClusterView } from '../../../cluster/topology/cluster-view'
import { staleMapError } from '../../../cluster/topology/peer-interface'
import type { CellSpreader } from '../home/cell-spreader'
import {
  STEP_METHODS,
  type Step,
  type StepAnswer,
  StepKind,
  type StepSink,
  TAKEN,
} from '../steps/step'
import { answerBytes, readStep, writeAnswer } from '../steps/step-format'
import type { SerialReplica } from './serial-replica'

/** Answers up to this size are sent even over the link's memory budget: a refusal is as large. */
const SMALL_BYTES = 256

export interface StepServiceParts {
  readonly replica: SerialReplica
  readonly view: () => ClusterView | undefined
  /** Passes decided cells on within a datacenter. Undefined in a cluster without datacenters. */
  readonly spreader: () => Pick<CellSpreader, 'spread'> | undefined
  readonly time: { readonly nowMs: number }
  /** Called with each step of a slow node in this datacenter, and the round trip to it. */
  readonly onSlowStep: (step: Step, tripMs: number) => void
}

/** Checks Paxos requests (steps) against the cluster map, and passes them to the acceptor. */
export class StepService {
  /** Resolves when this node's cluster map has at least this epoch, or after a timeout. */
  catchUp: (epoch: number) => Promise<void> = async () => {}

  constructor(private readonly parts: StepServiceParts) {}

  /**
   * Serves a step that comes from this node's own coordinator. As with remote steps, the step is
   * refused if the replicas of the partition have changed since its epoch.
   */
  send(step: Step, sink: StepSink, token: number): void {
    const stale = staleMapError(this.parts.view()!, step.epoch, step.partition)
    if (stale === undefined) this.parts.replica.serve(step, sink, token)
    else sink.onFailed(token, stale)
  }

  /** Serves a STEP message. The buffer is never reused, so the step may refer to it. */
  onRequest(answers: StepAnswers, buffer: Buffer, from: number, to: number): void {
    const { link } = answers
    if (to - from < Call.rest) {
      link.reject(new CassioError('CASSIO_PROTOCOL', 'a step is too short'))
      return
    }
    const id = readUint32(buffer, from + Call.id)
    const step = readStep(buffer, from, to)
    if (step === undefined) {
      answers.onFailed(id, malformed())
      return
    }
    link.traces?.onCall(id, STEP_METHODS[step.kind], undefined)
    // A step that arrives after its deadline is dropped, because the caller has given up.
    if (!(this.parts.time.nowMs <= buffer.readDoubleBE(from + Call.deadline))) return
    const view = this.parts.view()
    const seat = view?.seatOf(answers.nodeId) ?? -1
    const peer = view?.peers[seat]
    if (peer?.isSlow === true && !view!.isRemote(seat))
      this.parts.onSlowStep(step, peer.delay.pingMs)
    if (step.epoch <= (view?.map.epoch ?? -1)) this.serve(step, answers, id)
    else void this.catchUp(step.epoch).then(() => this.serve(step, answers, id))
  }

  /** Serves another node's step. It is refused if this node's map is older than the sender's. */
  serve(step: Step, sink: StepSink, token: number): void {
    const refusal = refusalOf(this.parts.view(), step)
    if (refusal !== undefined) sink.onFailed(token, refusal)
    else if (step.kind === StepKind.spread) this.spread(step, sink, token)
    else this.parts.replica.serve(step, sink, token)
  }

  private spread(step: Step, sink: StepSink, token: number): void {
    const spreading = this.parts.spreader()?.spread(step) ?? Promise.reject(malformed())
    spreading.then(
      () => sink.onAnswer(token, TAKEN),
      (error) => sink.onFailed(token, error),
    )
  }
}

/** Sends the answers to the steps that came over one link. A step's id serves as its token. */
export class StepAnswers implements StepSink {
  constructor(
    readonly link: Link,
    readonly nodeId: string,
  ) {}

  onAnswer(id: number, answer: StepAnswer): void {
    const { link } = this
    if (link.closed) return
    const bytes = answerBytes(answer)
    if (bytes > SMALL_BYTES && !link.hasBudgetFor(bytes)) {
      this.onFailed(id, new CassioError('CASSIO_OVERLOADED', 'too many answers wait to be read'))
      return
    }
    const at = link.begin(MessageType.STEP_ACK, bytes)
    writeAnswer(link.writer.buffer, at, id, answer)
  }

  onFailed(id: number, error: CassioError): void {
    const failure =
      error instanceof CassioError
        ? error
        : new CassioError('CASSIO_INTERNAL', `the step failed: ${(error as Error).message}`)
    this.link.send(MessageType.FAULT, encodeFault(id, failure))
  }
}

function refusalOf(view: ClusterView | undefined, step: Step): CassioError | undefined {
  const { epoch, partition } = step
  if (view === undefined || view.map.epoch < epoch) {
    return new CassioError('CASSIO_STALE_MAP', `this node is at epoch ${view?.map.epoch ?? 0}`)
  }
  const stale = staleMapError(view, epoch, partition)
  if (stale !== undefined) return stale
  const isHeld =
    partition < view.map.versions.length && view.rowOf(partition).targets.includes(view.ownIndex)
  return isHeld ? undefined : malformed()
}

function malformed(): CassioError {
  return new CassioError('CASSIO_INVALID', MALFORMED_COMMAND)
}
