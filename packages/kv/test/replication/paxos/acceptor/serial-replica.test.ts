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

function prepareOf(key: string): Step {
  const step = new Step(StepKind.prepare, 1, partitionOfKey(key), Buffer.from(key))
  return Object.assign(step, { ballot: ballotOf(2_000) })
}

/** Its cell is older than the ballot of `prepareOf`. */
function acceptOf(key: string): Step {
  const cell = Buffer.alloc(cellBytes(1, 0))
  writeCell(cell, 0, Buffer.from(key), Buffer.alloc(0), 0, 0)
  ballotOf(1_000).copy(cell, CELL_STAMP_AT)
  return stepWith(StepKind.accept, { epoch: 1, partition: partitionOfKey(key) }, cell)
}

/** A prepare, and an accept that has the next ballot promised. */
function promisingSteps(): Step[] {
  return [prepareOf('a'), Object.assign(acceptOf('b'), { ballot: ballotOf(2_000) })]
}

/** @param kept Settles when the promise log has been written. */
function replicaIn(simulation: Simulation, kept: Promise<void>): SerialReplica {
  const { timers, clock } = simulation.process('node').ports
  const store = new ModelStore(new Map(), timers, () => 1)
  const cutoffs = new RepairCutoffs(2 ** MODEL_BITS)
  const local = new LocalReplica(store, cutoffs, new Counters(), undefined)
  const stamper = { isTooFarAhead: () => false, observe() {} }
  const monotonicMs = () => clock.monotonicMs()
  return new SerialReplica({ store, local, log: { keep: () => kept }, stamper, monotonicMs })
}

test.each([
  ['is durable', ['0 agrees', '1 agrees']],
  ['fails', ['0 CASSIO_DISK_FULL', '1 CASSIO_DISK_FULL']],
])('replica: steps that promise: are answered once, when the write %s', async (how, expected) => {
  const simulation = new Simulation({ seed: 1, epochMs: 0 })
  let endWrite = () => {}
  const kept = new Promise<void>((resolve, reject) => {
    endWrite = how === 'fails' ? () => reject(new CassioError('CASSIO_DISK_FULL', 'full')) : resolve
  })
  const replica = replicaIn(simulation, kept)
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

test('replica: an accept arrives a day after a later prepare: is refused', async () => {
  const simulation = new Simulation({ seed: 1, epochMs: 0 })
  const replica = replicaIn(simulation, Promise.resolve())
  const refusedBy = (step: Step) =>
    simulation.run(
      new Promise((resolve, reject) => {
        const onFailed = (_: number, error: CassioError) => reject(error)
        replica.serve(step, { onAnswer: (_, { above }) => resolve(above), onFailed }, 0)
      }),
    )
  expect(await refusedBy(prepareOf('a'))).toBeUndefined()
  await simulation.advance(86_400_000)
  expect(await refusedBy(prepareOf('b'))).toBeUndefined()
  expect(await refusedBy(acceptOf('a'))).toEqual(ballotOf(2_000))
  expect(await refusedBy(acceptOf('c'))).toBeUndefined()
})
