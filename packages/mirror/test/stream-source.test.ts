import { Simulation } from '@cassiopeia/env'
import { Mirror, streamSource } from '../src'

/**
 * Starts a new mirror at the first of several senders, and waits until it is ready.
 * @param senders The age of each sender's copy, or how the sender fails.
 */
async function startAt(senders: readonly (number | 'unreachable' | 'scanning')[]) {
  const simulation = new Simulation({ seed: 'senders' })
  const { ports } = simulation.process('host')
  for (const [i, sender] of senders.entries()) {
    const { network, timers } = simulation.process(`s${i}`).ports
    const staleMs = typeof sender === 'number' ? sender : 0
    const lines = ['begin', 'ready'].map((event) => `${JSON.stringify({ event, staleMs })}\n`)
    const answer = Buffer.from(`HTTP/1.1 200 OK\r\n\r\n${lines.join('')}`)
    const listening = network.listen({ host: `s${i}`, port: 80 }, (connection) => {
      const waitMs = sender === 'scanning' ? 20_000 : 0
      const onData = () => void timers.after(waitMs, () => connection.write(answer))
      connection.setHandlers({ onData, onClose: () => {} })
    })
    await simulation.run(listening)
    if (sender === 'unreachable') simulation.cut('host', `s${i}`)
  }
  const addresses = senders.map((_, i) => `s${i}:80`)
  const random = { ...ports.random, unit: () => 0.99 }
  const options = { addresses, prefix: Buffer.alloc(0), staleMs: () => mirror.staleMs }
  const mirror: Mirror = new Mirror(streamSource({ ...ports, random }, options), ports)
  const beganMs = ports.clock.monotonicMs()
  await simulation.run(mirror.ready, { limitMs: 60_000 })
  return { staleMs: mirror.staleMs, tookMs: ports.clock.monotonicMs() - beganMs }
}

describe('stream source', () => {
  test('stream source: the first sender is cut off: a new mirror takes a current one', async () => {
    expect((await startAt([3_600_000, 0])).staleMs).toBeLessThan(1_000)
  })

  test('stream source: no current sender answers: a new mirror takes an old copy', async () => {
    expect((await startAt([60_000, 60_000])).tookMs).toBeLessThan(1_000)
    expect((await startAt([60_000, 'unreachable'])).staleMs).toBeGreaterThanOrEqual(60_000)
  })

  test('stream source: the first sender is unreachable: the next is tried after 8 s', async () => {
    expect((await startAt(['unreachable', 0])).tookMs).toBeLessThan(9_000)
  })

  test('stream source: a sender scans for long before it answers: the mirror waits', async () => {
    expect((await startAt(['scanning'])).tookMs).toBeLessThan(21_000)
  })
})
