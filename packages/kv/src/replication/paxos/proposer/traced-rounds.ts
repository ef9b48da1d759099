import type { Span, Tracing } from '../../../base/telemetry/tracing'
import { type Acceptor, STEP_METHODS, type StepSink } from '../steps/step'
import type { AcceptorSet } from './acceptor-set'
import type { Job } from './key-queue'
import type { RoundResult } from './round'

/** The tracing spans of a Paxos round, which serves many operations. Any may be traced. */
export class RoundTrace {
  /** The parent span of the round's calls to replicas. */
  readonly span: Span | undefined
  private readonly parent: Span | undefined
  private readonly beganMs: number

  /** @param waiting The operations that wait when the round begins. Others may join it later. */
  constructor(
    private readonly tracing: Tracing,
    waiting: readonly Job[],
  ) {
    this.beganMs = tracing.nowMs()
    this.parent = waiting.find(({ span, isOver }) => span !== undefined && !isOver)?.span
    this.span = this.parent?.child('round')
  }

  /** Ends `span` when the round ends. The other traced operations get spans that link to it. */
  endWith(round: RoundResult | Promise<RoundResult>, work: { readonly jobs: readonly Job[] }) {
    const end = ({ state }: RoundResult) => {
      const attributes = { 'cassiopeia.outcome': state, 'cassiopeia.operations': work.jobs.length }
      this.span?.end(attributes)
      for (const { span } of work.jobs) {
        if (span === undefined || span === this.parent) continue
        this.tracing.shared(span, 'round', this.beganMs, this.span, attributes)
      }
    }
    Promise.resolve(round).then(end, ({ code = 'CASSIO_INTERNAL' }) => this.span?.fail(code))
  }
}

/** Wraps the acceptors, so that each request to them is traced as a child of `span`. */
export function tracedAcceptorSet(span: Span, acceptors: AcceptorSet): AcceptorSet {
  return { ...acceptors, replicas: acceptors.replicas.map((each) => tracedAcceptor(span, each)) }
}

function tracedAcceptor(span: Span, acceptor: Acceptor): Acceptor {
  const send: Acceptor['send'] = (step, sink, token) => {
    // For a step to another node, the transport begins and ends the span.
    if (acceptor.isRemote) span.carry(step)
    const child = acceptor.isRemote ? undefined : span.child(STEP_METHODS[step.kind])
    acceptor.send(step, child === undefined ? sink : ending(child, sink), token)
  }
  return { ...acceptor, send }
}

function ending(span: Span, sink: StepSink): StepSink {
  return {
    onAnswer: (token, answer) => {
      span.end()
      sink.onAnswer(token, answer)
    },
    onFailed: (token, error) => {
      span.fail(error.code ?? 'CASSIO_INTERNAL')
      sink.onFailed(token, error)
    },
  }
}
