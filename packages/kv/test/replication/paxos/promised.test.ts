import {
  CELL_STAMP_AT,
  cellBytes,
  isLocked,
  keyHash,
  makeSerialCell,
  NEVER,
  NO_STAMP,
  ReplicaAnswer,
  ReplicaOutcome,
  ReplicaRequest,
  WriteMode,
  writeCell,
} from '@cassiopeia/protocol'
import type { CellStore, WriteSink } from '@cassiopeia/storage'
import type { Stamper } from '../../../src/base/clock/stamper'
import { Counters } from '../../../src/base/common/counters'
import type { Link } from '../../../src/base/transport/link'
import type { LoopTime } from '../../../src/base/transport/loop-time'
import type { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { LocalReplica } from '../../../src/replication/replica/local-replica'
import { RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { ReplicaService } from '../../../src/replication/replica/replica-service'

const KEY = Buffer.from('key')
const HASH = keyHash(KEY, 0, KEY.length)

function cellOf(ms: number): Buffer {
  const cell = Buffer.alloc(cellBytes(KEY.length, 0))
  writeCell(cell, 0, KEY, Buffer.alloc(0), 0, 0)
  cell.writeUIntBE(ms, CELL_STAMP_AT, 6)
  return cell
}

const IGNORING: WriteSink = { onWritten() {}, onWriteFailed() {} }

function stampOf(ms: number): Buffer {
  return cellOf(ms).subarray(CELL_STAMP_AT, CELL_STAMP_AT + 16)
}

/** A cell by which a transaction locks the key. */
function lockAt(ms: number): Buffer {
  const lock = { transaction: NO_STAMP, recordKey: KEY }
  const record = { changed: NO_STAMP, since: NEVER, fence: NEVER, lock, done: [] }
  return makeSerialCell({ key: KEY, value: KEY, kind: 0, expiryMs: 0, stamp: stampOf(ms), record })
}

test('a promise rejects older cells from clients, hints and repair alike', () => {
  const taken: unknown[] = []
  const store = { write: (...cell: unknown[]) => taken.push(cell) } as unknown as CellStore
  const replica = new LocalReplica(store, new RepairCutoffs(1), new Counters(), undefined)
  const ballot = stampOf(100)
  replica.promises.add({ partition: 0, hash: HASH, key: KEY, ballot, madeMs: 0 })
  for (const mode of Object.values(WriteMode)) {
    expect(replica.write(mode, cellOf(99), 0, 0, HASH, IGNORING, 0)).toBe(ReplicaOutcome.promised)
  }
  expect(taken).toEqual([])
  expect(replica.write(WriteMode.repair, cellOf(101), 0, 0, HASH, IGNORING, 0)).toBeUndefined()
  expect(taken).toHaveLength(1)
})

test('a lock comes without a prepare, and the next ballot is promised: the log ends with that ballot', () => {
  const sinks: WriteSink[] = []
  const write = (...[, , , , sink]: Parameters<CellStore['write']>) => void sinks.push(sink)
  const replica = new LocalReplica({ write }, new RepairCutoffs(1), new Counters(), undefined)
  const logged: Buffer[] = []
  replica.keep = async ({ ballot }) => void logged.push(ballot)
  const next = stampOf(200)
  replica.write(WriteMode.write, lockAt(100), 0, 0, HASH, IGNORING, 0)
  replica.promises.add({ partition: 0, hash: HASH, key: KEY, ballot: next, madeMs: 0 })
  sinks[0]!.onWritten(0, undefined, 0)
  expect(logged).toEqual([next])
})

test.each([
  ['a plain cell', cellOf(50)],
  ['a lock', lockAt(50)],
])('stranded: only repair brings %s past a promise, which stays open', (_, cell) => {
  const sinks: WriteSink[] = []
  const write = (...[, , , , sink]: Parameters<CellStore['write']>) => void sinks.push(sink)
  const replica = new LocalReplica({ write }, new RepairCutoffs(1), new Counters(), undefined)
  replica.isStranded = () => true
  const logged: Buffer[] = []
  replica.keep = async ({ ballot }) => void logged.push(ballot)
  const ballot = stampOf(100)
  replica.promises.add({ partition: 0, hash: HASH, key: KEY, ballot, madeMs: 0 })
  const outcomeOf = (mode: WriteMode) => replica.write(mode, cell, 0, 0, HASH, IGNORING, 0)

  expect(outcomeOf(WriteMode.write)).toBe(ReplicaOutcome.promised)
  expect(outcomeOf(WriteMode.hint)).toBe(ReplicaOutcome.promised)
  expect(outcomeOf(WriteMode.repair)).toBeUndefined()
  sinks[0]!.onWritten(0, undefined, 0)
  const promise = replica.promises.of(HASH, KEY)
  expect(promise?.ballot).toEqual(ballot)
  expect(promise?.isLocked === true).toBe(isLocked(cell, 0))
  expect(logged.filter((each) => !each.equals(ballot))).toEqual([])
})

/** What a replica answers that has promised to take nothing older than 100. @param storedMs The stamp of its cell. */
function answerTo(mode: WriteMode, cell: Buffer, storedMs: number | undefined): number {
  const stored = storedMs === undefined ? undefined : cellOf(storedMs)
  const read = (...[, , , , , sink]: Parameters<CellStore['read']>) => sink.onRead(0, stored, 0)
  const store = { read } as CellStore
  const local = new LocalReplica(store, new RepairCutoffs(4096), new Counters(), undefined)
  const ballot = stampOf(100)
  local.promises.add({ partition: 0, hash: HASH, key: KEY, ballot, madeMs: 0 })
  const stamper = { isTooFarAhead: () => false, observe() {} } as unknown as Stamper
  const time = { nowMs: 0 } as LoopTime
  const service = new ReplicaService(store, local, stamper, new Counters(), time, async () => {})
  const row = { version: 0, readReplicas: [0] }
  service.setView({
    ownIndex: 0,
    table: { partitionBits: 12 },
    rowOf: () => row,
  } as never as ClusterView)
  const writer = { buffer: Buffer.alloc(100) }
  const request = Buffer.alloc(ReplicaRequest.rest)
  request[ReplicaRequest.mode] = mode
  const message = Buffer.concat([request, cell])
  service.onWriteRequest({ writer, begin: () => 0 } as never as Link, message, 0, message.length)
  return writer.buffer[ReplicaAnswer.outcome]!
}

test('a hint that a promise rejects: is done if a newer cell is stored', () => {
  const { dominated, promised } = ReplicaOutcome
  expect(answerTo(WriteMode.hint, cellOf(50), 60)).toBe(dominated)
  expect(answerTo(WriteMode.hint, cellOf(50), 50)).toBe(dominated)
  expect(answerTo(WriteMode.hint, cellOf(50), 40)).toBe(promised)
  expect(answerTo(WriteMode.hint, cellOf(50), undefined)).toBe(promised)
  expect(answerTo(WriteMode.write, cellOf(50), 60)).toBe(promised)
})
