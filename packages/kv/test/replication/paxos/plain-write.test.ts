import {
  type CassioError,
  ConsistencyLevel,
  cellBytes,
  ReplicaQuorum,
  writeCell,
} from '@cassiopeia/protocol'
import { TurnClock } from '../../../src/base/transport/turn-clock'
import type { Requester } from '../../../src/replication/coordinator/operation'
import {
  type SerialWrites,
  writeAsSerial,
} from '../../../src/replication/coordinator/plain-operations'
import { SerialCoordinator } from '../../../src/replication/paxos/proposer/serial-coordinator'
import type { OperationOptions, SerialService } from '../../../src/replication/paxos/serial-service'

const NOBODY = new ReplicaQuorum([{ replicas: 0, required: 2 }])

test('a plain write without a majority: an earlier attempt may have applied it', async () => {
  const coordinator = new SerialCoordinator({
    acceptors: () => ({ epoch: 1, version: 1, partition: 0, replicas: [], quorum: NOBODY }),
    stamper: { stamp: () => true, refusal: () => undefined } as never,
    timers: { after: () => ({ cancel() {} }) } as never,
    random: {} as never,
    time: { nowMs: 0, refresh: () => 0 },
    turnClock: new TurnClock({} as never, { refresh: () => 0 }),
    wallMs: () => 0,
  })
  const run: SerialService['run'] = (key, act, deadlineMs, terms: OperationOptions = {}) => {
    const { tokens = [], isRepeat = false, mayRepeat = false } = terms
    const task = { tokens, isRepeat, mayRepeat, isNamed: false, results: new Map(), run: act }
    return coordinator.run(key, 0, task, deadlineMs)
  }
  const key = Buffer.from('key')
  const cell = Buffer.alloc(cellBytes(key.length, 0))
  writeCell(cell, 0, key, Buffer.alloc(0), 0, 0)
  const error = await new Promise<CassioError>((resolve) => {
    const requester = { onFailed: (_: number, failure: CassioError) => resolve(failure) }
    const runFor: SerialService['runFor'] = (_, work) => work()
    const serial = { run, runFor, seesWeakWrites: () => false } as unknown as SerialWrites
    const [tried, asker] = [['00'.repeat(16)], requester as unknown as Requester]
    writeAsSerial(serial, {
      cell,
      tried: { tokens: tried, isRepeat: true },
      requester: asker,
      token: 0,
      deadlineMs: 100,
      required: 2,
      level: ConsistencyLevel.QUORUM,
    })
  })
  expect(error.applied).toBe('unknown')
})

test('a stopping node: a repeated request may have been applied', async () => {
  const coordinator = new SerialCoordinator({} as never)
  coordinator.close()
  for (const isRepeat of [false, true]) {
    const asked = coordinator.run(Buffer.from('key'), 0, { isRepeat } as never, 0)
    await expect(asked).rejects.toMatchObject({ applied: isRepeat ? 'unknown' : 'none' })
  }
})
