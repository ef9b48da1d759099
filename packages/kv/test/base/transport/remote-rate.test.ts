import { Simulation } from '@cassiopeia/env'
import { RemoteRate } from '../../../src/base/transport/remote-rate'

const RATE = 100_000

function world() {
  const simulation = new Simulation({ seed: 1 })
  return { simulation, rate: new RemoteRate(RATE, simulation.process('node').ports) }
}

test('remote rate: several senders: together they keep the rate, and none starves', async () => {
  const { simulation, rate } = world()
  const sent = [0, 0, 0]
  const untilMs = simulation.nowMs + 10_000
  const send = async (_: number, sender: number) => {
    while (simulation.nowMs < untilMs) {
      await rate.take(5_000)
      sent[sender]! += 5_000
    }
  }
  await simulation.run(() => Promise.all(sent.map(send)))
  expect(rate.bytes).toBeGreaterThan(9.9 * RATE)
  expect(rate.bytes).toBeLessThan(10.3 * RATE)
  expect(Math.max(...sent) - Math.min(...sent)).toBeLessThanOrEqual(10_000)
})

test('remote rate: a huge message: it goes immediately, and closing ends the wait after it', async () => {
  const { simulation, rate } = world()
  const fromMs = simulation.nowMs
  await simulation.run(async () => {
    await rate.take(60 * RATE)
    expect(rate.waitMs).toBeGreaterThan(59_000)
    const next = rate.take(1)
    rate.close()
    await next
  })
  expect(simulation.nowMs - fromMs).toBeLessThan(100)
})
