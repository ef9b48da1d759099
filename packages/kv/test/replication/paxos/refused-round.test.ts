import {
  CassioError,
  CELL_STAMP_AT,
  cellBytes,
  NEVER,
  ReplicaQuorum,
  STAMP_BYTES,
  stampText,
  ValueKind,
  writeCell,
  writeStamp,
} from '@cassiopeia/protocol'
import { TurnClock } from '../../../src/base/transport/turn-clock'
import {
  advance,
  type KeyState,
  REMEMBERED_MAX,
  type Task,
} from '../../../src/replication/paxos/operations/advance'
import type { AcceptorSet } from '../../../src/replication/paxos/proposer/acceptor-set'
import { SerialCoordinator } from '../../../src/replication/paxos/proposer/serial-coordinator'
import { acceptorOf, type StepHandlers } from './steps/steps'

const KEY = Buffer.from('key')

function stampAt(ms: number): Buffer {
  const stamp = Buffer.alloc(STAMP_BYTES)
  writeStamp(stamp, 0, ms, 0, Buffer.alloc(8, 0xa0))
  return stamp
}

function plainCell(ms: number, text: string): Buffer {
  const cell = Buffer.alloc(cellBytes(KEY.length, text.length))
  writeCell(cell, 0, KEY, Buffer.from(text), 0, ValueKind.text)
  stampAt(ms).copy(cell, CELL_STAMP_AT)
  return cell
}

/** Replicas that a plain write has reached after they promised the first ballot, but for those that are `quick`. */
function coordinatorOf(quick: readonly number[]) {
  const overwritten = plainCell(2_000, 'plain')
  let rounds = 0
  const peerOf = (replica: number): StepHandlers => ({
    prepare: async () => {
      if (replica === 0) rounds += 1
      return rounds === 1 ? { forgottenMs: 0 } : { forgottenMs: 0, cell: overwritten }
    },
    accept: async () => (rounds > 1 || quick.includes(replica) ? {} : { above: stampAt(2_000) }),
    look: async () => ({}),
  })
  return coordinatorWith(peerOf)
}

function coordinatorWith(peerOf: (replica: number) => StepHandlers): SerialCoordinator {
  const acceptors: AcceptorSet = {
    ...{ epoch: 1, version: 1, partition: 0 },
    replicas: [0, 1, 2].map((replica) => acceptorOf(`r${replica}`, peerOf(replica))),
    quorum: new ReplicaQuorum([{ replicas: 0b111, required: 2 }]),
  }
  let nowMs = 1_500
  return new SerialCoordinator({
    acceptors: () => acceptors,
    isPromised: () => true,
    stamper: {
      stamp: (target: Buffer, at: number) => {
        stampAt(nowMs).copy(target, at)
        nowMs += 1_000
        return true
      },
      refusal: () => undefined,
      servingRefusal: undefined,
      isTooFarAhead: () => false,
      observe() {},
    } as never,
    timers: {
      after: (ms: number, go: () => void) => {
        // The test does not wait for the deadline.
        if (ms < 1_000) setImmediate(go)
        return { cancel() {} }
      },
    } as never,
    random: { unit: () => 0.5 } as never,
    time: { nowMs: 0, refresh: () => 0 },
    turnClock: new TurnClock({} as never, { refresh: () => 0 }),
    wallMs: () => 2_000,
  })
}

/** Adds a word, and must not do so twice. */
const append: Task = {
  tokens: [stampText(stampAt(1_000), 0)],
  isRepeat: false,
  isNamed: true,
  mayRepeat: false,
  results: new Map(),
  run: ({ value }: KeyState) => {
    const text = `${value?.bytes.toString() ?? ''} word`
    return { next: { bytes: Buffer.from(text), kind: ValueKind.text, expiryMs: 0 }, result: text }
  },
}

describe('an atomic operation that a plain write overtakes', () => {
  test('no replica has accepted its result: it runs again on the current value', async () => {
    const done = coordinatorOf([]).run(KEY, 0, { ...append, results: new Map() }, 5_000)
    await expect(done).resolves.toBe('plain word')
  })

  test('a replica has accepted its result, which others may have seen: the outcome is unknown', async () => {
    const done = coordinatorOf([2]).run(KEY, 0, { ...append, results: new Map() }, 5_000)
    const error: CassioError = await done.then(
      () => Promise.reject(new Error('it was done twice')),
      (reason) => reason,
    )
    expect([error.code, error.applied]).toEqual(['CASSIO_TIMEOUT', 'unknown'])
  })
})

test('a round that stopping replicas refuse: it is repeated, as after lost connections', async () => {
  let prepares = 0
  const stopping = new CassioError('CASSIO_CLOSED', 'the node is stopping')
  const coordinator = coordinatorWith(() => ({
    prepare: async () => {
      prepares += 1
      return prepares <= 3 ? Promise.reject(stopping) : { forgottenMs: 0 }
    },
    accept: async () => ({}),
    look: async () => ({}),
  }))
  expect(await coordinator.run(KEY, 0, { ...append, results: new Map() }, 5_000)).toBe(' word')
})

test('promised ballot: a full record, and one operation of another node: the outcome is known', async () => {
  const cells: (Buffer | undefined)[] = []
  const coordinator = coordinatorWith((replica) => ({
    prepare: async () => ({ forgottenMs: 0, ...(cells[replica] && { cell: cells[replica] }) }),
    accept: async ({ cell }) => {
      const own = cells[replica]?.subarray(CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
      if (own !== undefined && stampText(own, 0) > stampText(cell!, CELL_STAMP_AT)) {
        return { above: own }
      }
      cells[replica] = cell
      return {}
    },
    look: async () => ({}),
  }))
  const namedAt = (ms: number): Task => {
    const tokens = [stampText(stampAt(ms), 0)]
    return { ...append, tokens, isNamed: false, isNamedHere: true, results: new Map() }
  }
  const run = (ms: number) => coordinator.run(KEY, 0, { ...namedAt(ms), comesBack: true }, 5_000)
  // This round has the ballot 1500, and has the ballot 2500 promised.
  await Promise.all(Array.from({ length: REMEMBERED_MAX }, (_, ms) => run(ms)))
  const { cell } = advance({
    key: KEY,
    newest: cells[1],
    forgotten: NEVER,
    ballot: stampAt(2_600),
    tasks: [namedAt(2_550)],
    wallMs: 2_000,
  })
  cells.fill(cell, 1)
  await expect(run(2_700)).resolves.toBe(' word'.repeat(REMEMBERED_MAX + 2))
})
