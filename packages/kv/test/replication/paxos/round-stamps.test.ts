import {
  NEVER,
  ReplicaQuorum,
  type SerialAnswer,
  STAMP_BYTES,
  stampText,
  writeStamp,
} from '@cassiopeia/protocol'
import {
  advance,
  type Task,
  type TaskOutcome,
} from '../../../src/replication/paxos/operations/advance'
import { type KeyCommand, perform } from '../../../src/replication/paxos/operations/commands'
import { runRound } from '../../../src/replication/paxos/proposer/round'
import { acceptorOf } from './steps/steps'

const KEY = Buffer.from('key')
const set = (text: string, stamp?: string): KeyCommand => ({
  do: 'set',
  value: { bytes: Buffer.from(text), kind: 1, expiryMs: 0 },
  ...(stamp !== undefined && { when: { stamp } }),
})

function ballotOf(ms: number): Buffer {
  const ballot = Buffer.alloc(STAMP_BYTES)
  writeStamp(ballot, 0, ms, 0, Buffer.alloc(8, 0xa0))
  return ballot
}

function taskOf(command: KeyCommand, sentMs: number): Task {
  return {
    tokens: [stampText(ballotOf(sentMs), 0)],
    isRepeat: false,
    isNamed: true,
    mayRepeat: false,
    results: new Map(),
    run: (keyState, stamp) => perform(command, keyState, stamp),
  }
}

function round(cell: Buffer | undefined, ms: number, ...commands: KeyCommand[]) {
  const tasks = commands.map((command, i) => taskOf(command, ms - 500 + i))
  const done = advance({
    key: KEY,
    newest: cell,
    forgotten: NEVER,
    ballot: ballotOf(ms),
    tasks,
    wallMs: ms,
  })
  const answers = done.outcomes.map(
    (outcome) => (outcome as TaskOutcome & { readonly result: SerialAnswer }).result,
  )
  return { cell: done.cell!, answers }
}

test("operations of one round: one's result is gone once the next has changed it", () => {
  const { cell, answers } = round(undefined, 2_000, set('a'), { do: 'get' }, set('b'))
  const [first, read, second] = answers.map(({ stamp }) => stamp!)
  expect(read).toBe(first)
  expect(round(cell, 3_000, set('on a', first)).answers[0]!.applied).toBe(false)
  expect(round(cell, 3_000, set('on b', second)).answers[0]!.applied).toBe(true)
})

test('operations of one round: their stamps are in their order, and not above that of the cell', () => {
  const ballot = stampText(ballotOf(2_000), 0)
  const { answers } = round(undefined, 2_000, ...Array.from({ length: 300 }, (_, i) => set(`${i}`)))
  const stamps = answers.map(({ stamp }) => stamp!)
  expect(new Set(stamps).size).toBe(300)
  expect([...stamps].sort()).toEqual(stamps)
  expect(stamps.at(-1)).toBe(ballot)
})

test("operations of one round: a repeated request for one's result: gets the same stamp", () => {
  const { cell, answers } = round(undefined, 2_000, set('a'), set('b'))
  const again = { ...taskOf(set('a'), 1_500), isRepeat: true }
  const { outcomes } = advance({
    key: KEY,
    newest: cell,
    forgotten: NEVER,
    ballot: ballotOf(3_000),
    tasks: [again],
    wallMs: 3_000,
  })
  expect(outcomes).toEqual([{ state: 'done', result: answers[0] }])
})

test('a ballot above the stored one by its tag alone: is not used, as fences would be equal', async () => {
  const { cell } = round(undefined, 2_000, set('a'))
  const peer = { prepare: async () => ({ cell, forgottenMs: 0 }), accept: async () => ({}) }
  const acceptors = {
    ...{ epoch: 1, version: 1, partition: 0 },
    replicas: [acceptorOf('r0', peer)],
    quorum: new ReplicaQuorum([{ replicas: 1, required: 1 }]),
  }
  const ports = {
    wallMs: () => 2_000,
    ballot: async () => ballotOf(3_000),
    stragglerWait: async () => {},
  }
  const work = { tasks: () => [taskOf(set('b'), 1_900)] }
  const beside = ballotOf(2_000)
  beside[15] = 0xff
  const refused = await runRound(KEY, acceptors, beside, work, ports)
  expect(refused).toEqual({ state: 'refused', above: [ballotOf(2_000)], causes: [] })
  const decided = await runRound(KEY, acceptors, ballotOf(2_001), work, ports)
  expect(decided.state).toBe('decided')
})

test('operations of one round: one leaves a value that has expired: the next finds none', () => {
  const value = { bytes: Buffer.from('a'), kind: 1, expiryMs: 1_000 } as const
  const { answers } = round(undefined, 2_000, { do: 'set', value }, { do: 'get' })
  expect(answers[1]).toEqual({ applied: false, stamp: answers[0]!.stamp })
})
