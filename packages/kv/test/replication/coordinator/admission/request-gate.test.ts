import { Simulation, sleep } from '@cassiopeia/env'
import { Counters } from '../../../../src/base/common/counters'
import { LoopTime } from '../../../../src/base/transport/loop-time'
import { RequestGate } from '../../../../src/replication/coordinator/admission/request-gate'
import { WaitQueue } from '../../../../src/replication/coordinator/admission/wait-queue'

const ANSWERS = 90
const LIMITS = { operationsMax: 10_000, operationBytesMax: 10_000 }

/** A full node answers a request every 20 ms, and a thousand wait. @returns its refusals. */
async function refusalsWith(cellsPerAnswer: number): Promise<number> {
  const simulation = new Simulation({ seed: 1 })
  const { timers, clock } = simulation.process('node').ports
  const [time, counters] = [new LoopTime(clock), new Counters()]
  const gate = new RequestGate(
    () => 10_000,
    counters,
    LIMITS,
    { timers, time },
    () => false,
  )
  const line = new WaitQueue(true)
  const waiter = { deadlineMs: Infinity, bytes: 0, isPatient: false, begin: () => 1, refuse() {} }
  const work = async () => {
    gate.wait(line, waiter)
    for (let answer = 0; answer < ANSWERS; answer += 1) {
      await sleep(timers, 20)
      const nowMs = time.refresh()
      // The requests of the first 100 ms count as a burst, and are never refused.
      if (answer === 6) for (let i = 0; i < 1_000; i += 1) gate.wait(line, waiter)
      counters.cellsTaken += cellsPerAnswer
      gate.onAnswered(1, nowMs, nowMs, 1)
    }
    gate.close()
  }
  await simulation.run(work())
  return counters.overloads
}

test('gate: a rationed line: one refusal for three answers', async () => {
  expect(Math.abs((await refusalsWith(0)) - ANSWERS / 3)).toBeLessThanOrEqual(2)
})

test('gate: a node mostly works as a replica: nine cells permit a refusal too', async () => {
  expect(Math.abs((await refusalsWith(45)) - (ANSWERS * 45) / 9)).toBeLessThanOrEqual(10)
})
