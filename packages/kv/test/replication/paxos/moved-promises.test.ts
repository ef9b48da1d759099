import { type Ports, Simulation } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  cellBytes,
  keyHash,
  ReplicaOutcome,
  ReplicaQuorum,
  stampMs,
  stampText,
  ValueKind,
  WriteMode,
  writeCell,
  writeStamp,
} from '@cassiopeia/protocol'
import type { Stamper } from '../../../src/base/clock/stamper'
import { Counters } from '../../../src/base/common/counters'
import { TurnClock } from '../../../src/base/transport/turn-clock'
import { SerialReplica } from '../../../src/replication/paxos/acceptor/serial-replica'
import type { Effect, KeyState, Task } from '../../../src/replication/paxos/operations/advance'
import { perform } from '../../../src/replication/paxos/operations/commands'
import type { AcceptorSet } from '../../../src/replication/paxos/proposer/acceptor-set'
import {
  type RoundResult,
  runNextRound,
  runRound,
} from '../../../src/replication/paxos/proposer/round'
import { SerialCoordinator } from '../../../src/replication/paxos/proposer/serial-coordinator'
import type { Step } from '../../../src/replication/paxos/steps/step'
import {
  type LocalRepairParts,
  LocalRepairPeer,
} from '../../../src/replication/repair/local-repair-peer'
import { promisesAbout } from '../../../src/replication/repair/moved-promises'
import type { Participant } from '../../../src/replication/repair/repair-calls'
import { RepairSession } from '../../../src/replication/repair/repair-session'
import { LocalReplica } from '../../../src/replication/replica/local-replica'
import { type OpenPromise, Promises } from '../../../src/replication/replica/promises'
import { RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { MODEL_BITS, ModelStore } from '../repair/model-store'
import { partitionOfKey } from './serial-world'
import { acceptorOf, askOwn, type StepHandlers } from './steps/steps'

const KEY = Buffer.from('visits')
const HASH = keyHash(KEY, 0, KEY.length)
const PARTITION = partitionOfKey('visits')
const MAJORITY = new ReplicaQuorum([{ replicas: 0b111, required: 2 }])

interface Node extends Participant {
  readonly local: LocalReplica
  readonly voter: SerialReplica
  /** Promises that were made durable. */
  readonly kept: OpenPromise[]
}

function makeNode(name: string, { timers }: Pick<Ports, 'timers'>): Node {
  const store = new ModelStore(new Map(), timers, () => 1)
  const local = new LocalReplica(
    store,
    new RepairCutoffs(2 ** MODEL_BITS),
    new Counters(),
    undefined,
  )
  const kept: OpenPromise[] = []
  const log = { keep: async (promise: OpenPromise) => void kept.push(promise) }
  local.keep = log.keep
  const stamper = { isTooFarAhead: () => false, observe: () => {} } as unknown as Stamper
  const parts = { store, local, stamper, monotonicMs: () => 0 }
  const state = { isIncomplete: (_partition: number) => false }
  const unused = { partitionBits: MODEL_BITS, state } as LocalRepairParts
  const peer = new LocalRepairPeer({ ...unused, ...parts })
  return { name, peer, local, voter: new SerialReplica({ ...parts, log }), kept }
}

function among(nodes: readonly Node[], lost: Partial<Record<string, keyof StepHandlers>> = {}) {
  const replicas = nodes.map(({ name, voter }) => {
    const fail = async () => {
      throw new Error('lost')
    }
    const calls = ['prepare', 'accept'] as const
    const of = (call: (typeof calls)[number]) =>
      lost[name] === call ? fail : (step: Step) => askOwn(voter, step)
    return acceptorOf(name, { prepare: of('prepare'), accept: of('accept') })
  })
  return { epoch: 1, version: 1, partition: PARTITION, replicas, quorum: MAJORITY }
}

function ballotOf(ms: number, tag: number): Buffer {
  const ballot = Buffer.alloc(16)
  writeStamp(ballot, 0, ms, 0, Buffer.alloc(8, tag))
  return ballot
}

let tokens = 0

function workOf(run: (keyState: KeyState, stamp: string) => Effect, comesBack: boolean) {
  tokens += 1
  const token = stampText(ballotOf(1, tokens), 0)
  const named = { tokens: [token], isRepeat: false, isNamed: true, mayRepeat: false }
  const task: Task = { ...named, results: new Map(), comesBack, run }
  return { tasks: () => [task] }
}

const count = (keyState: KeyState, stamp: string) =>
  perform({ do: 'increment', by: '1', kind: ValueKind.text }, keyState, stamp)

function numberOf(result: RoundResult): unknown {
  if (result.state === 'refused') return result.state
  const [outcome] = result.outcomes
  return outcome?.state === 'done' ? (outcome.result as { number: string }).number : outcome
}

/** D takes the place of another: it compares with the others that take part. */
async function replace(joiner: Node, others: readonly Node[]): Promise<void> {
  const plan = {
    epoch: 2,
    partitions: [PARTITION],
    others: [others],
    complete: false,
    cutoffMs: 2 ** 48 - 2,
    isMove: true,
  }
  const watch = { onDiffered: () => {}, onCopied: () => {} }
  const outcomes = await new RepairSession(joiner, plan, watch).run()
  expect(outcomes).toEqual([
    { partition: PARTITION, state: 'compared', blockers: [], isPartial: false },
  ])
}

function inSimulation(test: (ports: Pick<Ports, 'timers'>, next: Buffer) => Promise<void>) {
  return async () => {
    const simulation = new Simulation({ seed: 1, epochMs: 0 })
    await simulation.run(() => test(simulation.process('node').ports, ballotOf(5_003, 1)))
  }
}

const portsWith = ({ timers }: Pick<Ports, 'timers'>, next?: Buffer) => ({
  wallMs: () => 10_000,
  ballot: async () => next!,
  stragglerWait: () => new Promise<void>((go) => timers.after(5, go)),
})

test(
  'moved promises: a node comes back with its promised ballot after replicas were replaced: no increment is lost',
  inSimulation(async (ports, next) => {
    const [a, b, e, d] = ['a', 'b', 'e', 'd'].map((name) => makeNode(name, ports))
    const before = among([a!, b!, e!], { e: 'accept' })
    // Its clock is three seconds ahead.
    const first = await runRound(
      KEY,
      before,
      ballotOf(5_000, 1),
      workOf(count, true),
      portsWith(ports, next),
    )
    expect(numberOf(first)).toBe('1')
    await replace(d!, [a!, e!])
    const after = among([b!, e!, d!], { b: 'prepare' })
    const turn = (ms: number) =>
      runRound(KEY, after, ballotOf(ms, 2), workOf(count, false), portsWith(ports))
    // It goes on just above the cell, as it has met that.
    expect(numberOf(await turn(5_001))).toBe('refused')
    expect(numberOf(await turn(5_004))).toBe('2')
    const { last } = first as RoundResult & { state: 'decided' }
    const late = await runNextRound(KEY, after, last!, workOf(count, false), portsWith(ports))
    expect(numberOf(late)).toBe('refused')
    expect(numberOf(await turn(5_005))).toBe('3')
  }),
)

/**
 * Returns a function that increments the key through a coordinator of its own.
 * @param clockMs The time of the first ballot. Each further one is `stepMs` above all it has seen.
 */
function incrementerOf(
  { timers, random }: Ports,
  acceptors: () => AcceptorSet,
  { tag, clockMs, stepMs }: { tag: number; clockMs: number; stepMs: number },
) {
  let nextMs = clockMs
  const coordinator = new SerialCoordinator({
    acceptors,
    stamper: {
      stamp: (target, at) => {
        ballotOf(nextMs, tag).copy(target, at)
        nextMs += stepMs
        return true
      },
      observe: (stamps, at) => {
        nextMs = Math.max(nextMs, stampMs(stamps, at) + stepMs)
      },
      whenReady: () => {},
      refusal: () => undefined,
      servingRefusal: undefined,
      isTooFarAhead: () => false,
    },
    timers,
    random,
    time: { nowMs: 0, refresh: () => 0 },
    turnClock: new TurnClock({} as never, { refresh: () => 0 }),
    wallMs: () => clockMs,
  })
  return async () => {
    const [task] = workOf(count, true).tasks()
    const answer = await coordinator.run(KEY, PARTITION, task!, 1_000)
    return (answer as { number: string }).number
  }
}

// Two guards prevent this loss, and each is enough: the promise moves to the new replica, and the
// coordinator forgets its ballot when the row changes.
test('moved promises: a coordinator remembers a ballot from the former replicas: no increment is lost', async () => {
  const simulation = new Simulation({ seed: 1, epochMs: 0 })
  const { ports } = simulation.process('node')
  await simulation.run(async () => {
    const [a, b, e, d] = ['a', 'b', 'e', 'd'].map((name) => makeNode(name, ports))
    // Only A and B get the cell at 5,000, and promise the next ballot, 5,100.
    let row = among([a!, b!, e!], { e: 'accept' })
    const ours = incrementerOf(ports, () => row, { tag: 1, clockMs: 5_000, stepMs: 100 })
    expect(await ours()).toBe('1')

    await replace(d!, [a!, e!])
    // The other coordinator's ballots lie between these two, and it prepares them without B.
    row = { ...among([b!, e!, d!], { b: 'prepare' }), epoch: 2, version: 2 }
    const theirs = incrementerOf(ports, () => row, { tag: 2, clockMs: 5_001, stepMs: 1 })
    expect(await theirs()).toBe('2')

    row = { ...among([b!, e!, d!]), epoch: 2, version: 2 }
    expect(await ours()).toBe('3')
  })
})

test(
  'moved promises: the node that takes them over syncs them before it confirms',
  inSimulation(async (ports, next) => {
    const [a, e, d] = ['a', 'e', 'd'].map((name) => makeNode(name, ports))
    await runRound(
      KEY,
      among([a!, e!]),
      ballotOf(5_000, 1),
      workOf(count, true),
      portsWith(ports, next),
    )
    await replace(d!, [a!])
    expect(d!.kept.map(({ ballot }) => ballot)).toEqual([next])
  }),
)

test(
  'moved promises: a key that a transaction has locked is locked on the next replica, too',
  inSimulation(async (ports) => {
    const [a, e, d] = ['a', 'e', 'd'].map((name) => makeNode(name, ports))
    const lock = { transaction: stampText(ballotOf(4_000, 3), 0), recordKey: Buffer.from('record') }
    const locking = workOf(() => ({ lock, result: null }), false)
    await runRound(KEY, among([a!, e!]), ballotOf(5_000, 1), locking, portsWith(ports))
    await replace(d!, [a!])
    // It had copied the cell before its word counted, and what it promises until then is void.
    d!.local.promises.forget(new Set([PARTITION]))
    await replace(d!, [a!])
    const cell = Buffer.alloc(cellBytes(KEY.length, 0))
    writeCell(cell, 0, KEY, Buffer.alloc(0), 0, 0)
    ballotOf(6_000, 2).copy(cell, CELL_STAMP_AT)
    const sink = { onWritten() {}, onWriteFailed() {} }
    const outcome = d!.local.write(WriteMode.write, cell, 0, PARTITION, HASH, sink, 0)
    expect(outcome).toBe(ReplicaOutcome.promised)
  }),
)

test('moved promises: more than fit into a message come in pages', () => {
  const open = new Promises()
  const keyAt = (i: number) => Buffer.from(String(i).padStart(5, '0'))
  for (let i = 2_999; i >= 0; i -= 1) {
    const key = keyAt(i)
    const hash = keyHash(key, 0, key.length)
    open.add({ partition: i % 3, hash, key, ballot: ballotOf(i + 1, 1), madeMs: 0 })
  }
  const first = promisesAbout(open, { epoch: 1, partitions: [0, 2] })
  expect(first.isCut).toBe(true)
  const last = first.promises.at(-1)!
  expect(last.partition).toBe(2)
  const rest = promisesAbout(open, { epoch: 1, partitions: [2], afterKey: last.key })
  expect(rest.isCut).toBeUndefined()
  const keys = [...first.promises, ...rest.promises].map(({ key }) => key.toString())
  const wanted = [0, 2].flatMap((partition) =>
    Array.from({ length: 1_000 }, (_, i) => keyAt(i * 3 + partition).toString()),
  )
  expect(keys).toEqual(wanted)
})
