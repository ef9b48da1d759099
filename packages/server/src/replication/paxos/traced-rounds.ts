import type { Span, Tracing } from '../../base/telemetry/tracing'
import type { ElectorateParts } from './electorate'
import type { Job } from './key-queue'
import type { RoundResult } from './round'

/** The spans of one round. A round serves many operations, of which any may be traced. */
export class RoundTrace {
  /** The span that gets the calls to replicas as children. */
  readonly span: Span | undefined
  private readonly parent: Span | undefined
  private readonly beganMs: number

  /** @param waiting The operations that wait as the round begins. Others may join it. */
  constructor(
    private readonly tracing: Tracing,
    waiting: readonly Job[],
  ) {
    this.beganMs = tracing.nowMs()
    this.parent = waiting.find(({ span, isOver }) => span !== undefined && !isOver)?.span
    this.span = this.parent?.child('round')
  }

  /** Ends the span with the round. Other traced operations get a span that links to it. */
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

/** Returns the ways to the replicas, with a child of `span` for each call. */
export function tracedReplicas(
  span: Span,
  { own, calls }: Pick<ElectorateParts, 'own' | 'calls'>,
): Pick<ElectorateParts, 'own' | 'calls'> {
  const around = <Answer>(name: string, call: () => Promise<Answer>) =>
    span.child(name)?.endWith(call()) ?? call()
  return {
    own: {
      prepare: (call) => around('serial-prepare', () => own.prepare(call)),
      accept: (call) => around('serial-accept', () => own.accept(call)),
      acceptChange: (call) => own.acceptChange(call),
      look: (call) => around('serial-look', () => own.look(call)),
    },
    calls: {
      call: (peer, method, params, timeoutMs) => {
        span.carry(params as object)
        return calls.call(peer, method, params, timeoutMs)
      },
    },
  }
}
