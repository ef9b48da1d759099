import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import { ask, linesOf, parseAnswers } from './http-client'

const three = { nodes: 3, seed: 'waiting batches' }
const SET = '{"do":"set","key":"k","value":1,"ttl":"1s"}'

async function sendBatch(cluster: SimulatedCluster, query: string, body: string) {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
  const head = `POST /v1/batch${query} HTTP/1.1\r\nHost: localhost\r\nConnection: close`
  wire.write(Buffer.from(`${head}\r\nContent-Length: ${body.length}\r\n\r\n${body}`))
  return wire
}

test('http: an atomic batch waits for replicas: a time to live begins when it runs', () =>
  withCluster(three, async (cluster) => {
    for (const node of [1, 2]) cluster.pause(node)
    const wire = await sendBatch(cluster, '?atomic', `{"do":"get","key":"other"}\n${SET}`)
    await cluster.advance(1_300)
    for (const node of [1, 2]) cluster.resume(node)
    await wire.untilClosed()
    expect(parseAnswers(wire.text)[0]!.status).toBe(200)
    expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(200)
  }))

test('http: a batch is read slowly: its last lines neither time out nor expire early', () =>
  withCluster(three, async (cluster) => {
    await ask(cluster, 'PUT', '/v1/keys/large', { body: 'v'.repeat(500_000) })
    const gets = '{"do":"get","key":"large"}\n'.repeat(4)
    const wire = await sendBatch(cluster, '?timeout=1s', gets + SET)
    wire.pause()
    await cluster.advance(2_000)
    wire.resume()
    await wire.untilClosed()
    const lines = linesOf(parseAnswers(wire.text)[0]!) as { error?: object }[]
    expect(lines.map(({ error }) => error)).toEqual(Array(5).fill(undefined))
    expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(200)
  }))
