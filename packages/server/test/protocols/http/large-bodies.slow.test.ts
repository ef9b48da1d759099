import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import { parseAnswers } from './http-client'

const MB = 1_000_000
const small = { nodes: 1, seed: 1, node: { totalMemoryBytes: 512 * 2 ** 20, partitionBits: 10 } }

/** Begins a request. `send` sends the body up to an offset. */
async function begin(cluster: SimulatedCluster, line: string, body: string) {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
  const head = `${line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n`
  wire.write(Buffer.from(head))
  let sent = 0
  const send = (to = body.length) => {
    wire.write(Buffer.from(body.slice(sent, to)))
    sent = to
  }
  return { send, status: () => parseAnswers(wire.text)[0]?.status }
}

const put = (cluster: SimulatedCluster, key: number) =>
  begin(cluster, `PUT /v1/keys/${key}`, 'v'.repeat(MB))

const batch = (cluster: SimulatedCluster, megabytes: number) =>
  begin(cluster, 'POST /v1/batch', `{"do":"delete","key":"k"${' '.repeat(megabytes * MB)}}\n`)

test('http: more half-sent values than a small node has memory for: all are stored', () =>
  withCluster(small, async (cluster) => {
    const puts = []
    for (let key = 0; key < 50; key += 1) puts.push(await put(cluster, key))
    for (const { send } of puts) send(0.9 * MB)
    await cluster.advance(7_000)
    for (const { send } of puts) send()
    await cluster.advance(3_000)
    expect(puts.map(({ status }) => status())).toEqual(puts.map(() => 204))
  }))

test('http: slow senders of large batches: values pass them, and they are accepted too', () =>
  withCluster(small, async (cluster) => {
    const batches = [await batch(cluster, 33), await batch(cluster, 33)]
    for (const { send } of batches) send(32 * MB)
    await cluster.advance(2_000)
    const value = await put(cluster, 1)
    value.send()
    await cluster.advance(500)
    expect(value.status()).toBe(204)
    for (const { send } of batches) send()
    await cluster.advance(3_000)
    expect(batches.map(({ status }) => status())).toEqual([200, 200])
  }))

test('http: more values arrive than a slow disk stores within the timeout: all are stored', () =>
  withCluster(small, async (cluster) => {
    const puts = []
    for (let key = 0; key < 40; key += 1) puts.push(await put(cluster, key))
    // Latencies are random. On a slower disk, a single sync could outlast a write's timeout.
    Object.assign(cluster.machine(0).disk.faults, { slowFactor: 600, stallProbability: 0 })
    for (const { send } of puts) send()
    await cluster.advance(5_000)
    expect(puts.map(({ status }) => status())).toContain(undefined)
    await cluster.advance(35_000)
    expect(puts.map(({ status }) => status())).toEqual(puts.map(() => 204))
  }))
