import { Simulation } from '@cassiopeia/env'
import { CassioError, CELL_STAMP_AT, cellBytes, writeCell, writeStamp } from '@cassiopeia/protocol'
import { Counters } from '../../../../src/base/common/counters'
import { SerialReplica } from '../../../../src/replication/paxos/acceptor/serial-replica'
import { Step, StepKind, stepWith } from '../../../../src/replication/paxos/steps/step'
import { LocalReplica } from '../../../../src/replication/replica/local-replica'
import { RepairCutoffs } from '../../../../src/replication/replica/repair-cutoffs'
import { MODEL_BITS, ModelStore } from '../../repair/model-store'
import { partitionOfKey } from '../serial-world'

function ballotOf(ms: number): Buffer {
  const ballot = Buffer.alloc(16)
  writeStamp(ballot, 0, ms, 0, Buffer.alloc(8, 1))
  return ballot
}

/** A prepare, and an accept that has the next ballot promised. */
function promisingSteps(): Step[] {
  const cell = Buffer.alloc(cellBytes(1, 0))
  writeCell(cell, 0, Buffer.from('b'), Buffer.alloc(0), 0, 0)
  ballotOf(1_000).copy(cell, CELL_STAMP_AT)
  const steps = [
    new Step(StepKind.prepare, 1, partitionOfKey('a'), Buffer.from('a')),
    stepWith(StepKind.accept, { epoch: 1, partition: partitionOfKey('b') }, cell),
  ]
  return steps.map((step) => Object.assign(step, { ballot: ballotOf(2_000) }))
}

test.each([
  ['is durable', ['0 agrees', '1 agrees']],
  ['fails', ['0 CASSIO_DISK_FULL', '1 CASSIO_DISK_FULL']],
])('replica: steps that promise: are answered once, when the write %s', async (how, expected) => {
  const simulation = new Simulation({ seed: 1, epochMs: 0 })
  const store = new ModelStore(new Map(), simulation.process('node').ports.timers, () => 1)
  const local = new LocalReplica(
    store,
    new RepairCutoffs(2 ** MODEL_BITS),
    new Counters(),
    undefined,
  )
  let endWrite = () => {}
  const kept = new Promise<void>((resolve, reject) => {
    endWrite = how === 'fails' ? () => reject(new CassioError('CASSIO_DISK_FULL', 'full')) : resolve
  })
  const stamper = { isTooFarAhead: () => false, observe() {} }
  const log = { keep: () => kept }
  const replica = new SerialReplica({ store, local, log, stamper, monotonicMs: () => 0 })
  const answers: string[] = []
  const sink = {
    onAnswer: (token: number) => void answers.push(`${token} agrees`),
    onFailed: (token: number, { code }: CassioError) => void answers.push(`${token} ${code}`),
  }
  for (const [token, step] of promisingSteps().entries()) replica.serve(step, sink, token)
  await simulation.advance(100)
  expect(answers).toEqual([])
  endWrite()
  await simulation.advance(100)
  expect(answers.sort()).toEqual(expected)
})
