import { OutputBudget } from '../../../kv/src/base/transport/output-budget'
import { ClientSession } from '../../../kv/src/protocols/native/client-session'
import { Scanner } from '../../../kv/src/replication/coordinator/scans/scanner'
import { PAGE_BYTES_MAX } from '../../../kv/src/replication/replica/page-reader'
import { KeyService } from '../../../kv/src/services/keys/key-service'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import { WireClient } from '../../../kv/test/node/wire-client'
import { PARALLEL_KEYS_MAX } from '../../../redis/src/resp-gateway'
import { expectAnswers, RespClient } from '../../../redis/test/resp-client'
import type { SimulatedCluster } from '../../src'

/** With these, the first step of a turn uses up its slice. */
const OPTIONS = { nodes: 1, seed: 1, tuning: { 'transport.slice-ms': 0 } }
const KEYS = Array.from({ length: 1_000 }, (_, i) => `k${i}`)

afterEach(() => jest.restoreAllMocks())

/** Counts the calls of a method by turn. Simulated time stands still during a turn. */
function countCalls({ simulation }: SimulatedCluster, prototype: object, method: string) {
  const methods = prototype as Record<string, (...args: unknown[]) => unknown>
  const original = methods[method]!
  const counts = new Map<number, number>()
  let total = 0
  jest.spyOn(methods, method).mockImplementation(function (this: object, ...args) {
    total += 1
    counts.set(simulation.nowMs, (counts.get(simulation.nowMs) ?? 0) + 1)
    return original.apply(this, args)
  })
  return () => ({ total, perTurn: Math.max(...counts.values()) })
}

test('turns: WATCH of many missing keys: its first and later reads are spread', async () => {
  await withCluster(OPTIONS, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const calls = countCalls(cluster, KeyService.prototype, 'versionOf')
    await expectAnswers(cluster, client, [[`WATCH ${KEYS.join(' ')}`, 'OK']])
    await cluster.advance(2_000)
    expect(calls().total).toBe(2 * KEYS.length)
    expect(calls().perTurn).toBeLessThanOrEqual(PARALLEL_KEYS_MAX + 1)
    await expectAnswers(cluster, client, [
      ['MULTI', 'OK'],
      ['SET result 1', 'QUEUED'],
      ['EXEC', ['OK']],
    ])
  })
})

test('turns: many lists by HTTP arrive together: they wait in turn, without memory', async () => {
  await withCluster(OPTIONS, async (cluster) => {
    const address = cluster.contactPoints[0]!
    const wires: WireClient[] = []
    for (let i = 0; i < 10; i += 1) wires.push(await WireClient.dial(cluster.simulation, address))
    const calls = countCalls(cluster, Scanner.prototype, 'answer')
    const request = `GET /v1/keys HTTP/1.1\r\nHost: ${address}\r\nConnection: close\r\n\r\n`
    let leasedMax = 0
    const { lease } = OutputBudget.prototype
    jest.spyOn(OutputBudget.prototype, 'lease').mockImplementation(function (
      this: OutputBudget,
      ...args
    ) {
      lease.apply(this, args)
      leasedMax = Math.max(leasedMax, this.bytes)
    })
    cluster.pause(0)
    for (const wire of wires) wire.write(Buffer.from(request))
    await cluster.advance(100)
    cluster.resume(0)
    for (const wire of wires) {
      await wire.untilClosed(30_000)
      expect(wire.text).toContain('200 OK')
    }
    expect(calls()).toEqual({ total: wires.length, perTurn: 1 })
    expect(leasedMax).toBeLessThan((wires.length / 2) * PAGE_BYTES_MAX)
  })
})

test('turns: large calls arrive together: they are decoded in different turns', async () => {
  await withCluster(OPTIONS, async (cluster) => {
    const client = await connectClient(cluster)
    const calls = countCalls(cluster, ClientSession.prototype, 'takeFor')
    const value = Buffer.alloc(20_000)
    const writes = KEYS.slice(0, 8).map((key) => client.set(key, value, { ifAbsent: true }))
    await cluster.run(Promise.all(writes))
    expect(calls()).toEqual({ total: 8, perTurn: 1 })
  })
})
