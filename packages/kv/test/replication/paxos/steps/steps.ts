import { SerialReplica } from '../../../../src/replication/paxos/acceptor/serial-replica'
import {
  type Acceptor,
  askReplica,
  type Step,
  StepAnswer,
  StepKind,
  type StepSink,
} from '../../../../src/replication/paxos/steps/step'

type KindName = keyof typeof StepKind
type Answering = Promise<Partial<StepAnswer>>
export type StepHandlers = Partial<Record<KindName, (step: Step) => Answering>>

export function nameOfKind({ kind }: Step): KindName {
  return (Object.keys(StepKind) as KindName[]).find((name) => StepKind[name] === kind)!
}

function answerWith(answering: Answering, sink: StepSink, token: number): void {
  answering.then(
    (answer) => sink.onAnswer(token, Object.assign(new StepAnswer(), answer)),
    (error) => sink.onFailed(token, error),
  )
}

/** Returns a replica on another node that answers with these functions. */
export function acceptorOf(name: string, handlers: StepHandlers): Acceptor {
  const send: Acceptor['send'] = (step, sink, token) =>
    answerWith(handlers[nameOfKind(step)]!(step), sink, token)
  return { name, isRemote: true, send, past: () => Promise.reject(new Error('no history')) }
}

export function askOwn(replica: SerialReplica, step: Step): Promise<StepAnswer> {
  return askReplica({ send: (...given) => replica.serve(...given) }, step)
}

/**
 * Has a function answer the steps of some kinds on all replicas, until mocks are restored.
 * @param answer Its second argument has the replica serve the step after all.
 */
export function interceptSteps(
  kinds: readonly KindName[],
  answer: (step: Step, serve: () => Promise<StepAnswer>, replica: SerialReplica) => Answering,
) {
  const original = SerialReplica.prototype.serve
  return jest.spyOn(SerialReplica.prototype, 'serve').mockImplementation(function (
    this: SerialReplica,
    step,
    sink,
    token,
  ) {
    const send = original.bind(this)
    if (!kinds.includes(nameOfKind(step))) return send(step, sink, token)
    answerWith(
      answer(step, () => askReplica({ send }, step), this),
      sink,
      token,
    )
  })
}

/** @returns a function that lists the steps of a kind that replicas have had since this call. */
export function recordSteps(): (kind: KindName, replica?: SerialReplica) => Step[] {
  const { mock } = jest.spyOn(SerialReplica.prototype, 'serve')
  const from = mock.calls.length
  return (kind, replica) =>
    mock.calls.flatMap(([step], i) => {
      const isMeant = replica === undefined || mock.contexts[i] === replica
      return i >= from && isMeant && nameOfKind(step) === kind ? [step] : []
    })
}
