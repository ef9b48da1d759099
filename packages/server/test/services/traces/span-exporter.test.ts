import { sleep } from '@cassiopeia/env'
import { parseNodeOptions, type SimulatedCluster } from '../../../src'
import { QUEUED_SPANS_MAX } from '../../../src/services/traces/span-exporter'
import { connectClient, withCluster } from '../../node/support'
import { ask } from '../../protocols/http/http-client'
import { ACCEPTED, spansIn, TestCollector, TestTracer, TRACES } from './support'

const traces = {
  endpoint: `${TRACES.endpoint}?key=hush`,
  headers: { Authorization: 'Bearer hush' },
  resource: { 'service.name': 'db', team: 'pets' },
}

/** @param body `read` makes this many reads, which have one span each. */
function withNode(
  body: (
    cluster: SimulatedCluster,
    collector: TestCollector,
    read: (count: number) => Promise<unknown>,
  ) => Promise<void>,
): Promise<unknown> {
  return withCluster({ nodes: 1, node: { traces, partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster, { tracer: new TestTracer() })
    const read = (count: number) => cluster.run(client.getMany(Array(count).fill('a')))
    await body(cluster, new TestCollector(cluster), read)
    await cluster.run(client.disconnect())
  })
}

const countsOf = (cluster: SimulatedCluster) => {
  const { spansExported, spansDropped } = cluster.node(0).counters
  return [spansExported, spansDropped]
}

describe('span exporter', () => {
  test('more than 1,000 spans a second: the rest is dropped, and counted in the metric', () =>
    withNode(async (cluster, collector, read) => {
      for (let i = 0; i < 3; i += 1) {
        await read(1_200)
        await cluster.advance(500)
      }
      await cluster.advance(3_000)
      const { requests, spans } = collector
      expect(Math.max(...requests.map(({ body }) => spansIn(body!).length))).toBe(1_000)
      for (const [i, { atMs }] of requests.slice(1).entries()) {
        expect(atMs - requests[i]!.atMs).toBeGreaterThanOrEqual(999)
      }
      expect(spans.length).toBeLessThan(2_200)
      expect(countsOf(cluster)).toEqual([spans.length, 3_600 - spans.length])
      expect((await ask(cluster, 'GET', '/metrics')).body).toContain(
        `cassiopeia_trace_spans_total{outcome="dropped"} ${3_600 - spans.length}\n`,
      )
      expect(requests[0]).toMatchObject({
        method: 'POST',
        url: traces.endpoint,
        headers: { authorization: 'Bearer hush', 'content-type': 'application/json' },
      })
      expect(String(requests[0]!.body)).toContain('"service.name","value":{"stringValue":"db"}')
    }))

  test('a collector that hangs: a bounded number of spans waits, and arrives later', () =>
    withNode(async (cluster, collector, read) => {
      collector.answer = () => new Promise(() => {})
      for (let i = 0; i < 5; i += 1) {
        await read(900)
        await cluster.advance(1_000)
      }
      expect(collector.requests).toHaveLength(1)
      expect(countsOf(cluster)).toEqual([0, 4_500 - QUEUED_SPANS_MAX])
      collector.answer = () => ACCEPTED
      await cluster.advance(15_000)
      expect(countsOf(cluster)).toEqual([QUEUED_SPANS_MAX, 4_500 - QUEUED_SPANS_MAX])
    }))

  test('refusals: only some are repeated, five times; no secret is logged or in the status', () =>
    withNode(async (cluster, collector, read) => {
      const exportWith = async (status: number, body: string, headers = {}) => {
        collector.requests.length = 0
        collector.answer = () => ({ status, headers, body: Buffer.from(body) })
        await read(3)
        await cluster.advance(40_000)
        return collector.requests.map(({ atMs }) => atMs - collector.requests[0]!.atMs)
      }
      expect(await exportWith(401, 'Bearer hush is wrong')).toHaveLength(1)
      const repeats = await exportWith(503, '', { 'retry-after': '7' })
      expect(repeats.map((ms) => Math.round(ms / 1_000))).toEqual([0, 7, 14, 21, 29])
      expect(await exportWith(200, '{"partialSuccess":{"rejectedSpans":"1"}}')).toHaveLength(1)
      expect(await exportWith(200, '<html>')).toHaveLength(1)
      expect(countsOf(cluster)).toEqual([5, 7])
      const log = JSON.stringify(cluster.machine(0).logLines())
      expect(log).toContain('"reason":"status 401"')
      const status = await ask(cluster, 'GET', '/v1/status')
      expect(status.status).toBe(200)
      expect(log + status.body).not.toContain('hush')
    }))

  test('the node stops: it sends what is left', () =>
    withNode(async (cluster, collector, read) => {
      await read(5)
      await cluster.run(cluster.node(0).close())
      expect(collector.spans).toHaveLength(5)
    }))

  test('the node stops, and its collector is slow: it waits only a second', () =>
    withNode(async (cluster, collector, read) => {
      const { timers, clock } = cluster.clientPorts()
      collector.answer = () => sleep(timers, 8_000).then(() => ACCEPTED)
      await read(5)
      const beganMs = clock.monotonicMs()
      await cluster.run(cluster.node(0).close())
      expect(clock.monotonicMs() - beganMs).toBeLessThan(1_600)
      expect(countsOf(cluster)).toEqual([0, 5])
    }))

  test.each([
    [{ endpoint: 'collector:4318/hush' }, 'must begin with http://'],
    [{ endpoint: 'http://me:hush@collector.invalid' }, 'has a user or password'],
    [{ ...TRACES, headers: { a: 'hush\r\nb: c' } }, 'the headers of traces'],
    [{ ...TRACES, resource: { a: 1 } }, 'the resource of traces'],
    [{ ...TRACES, url: 'hush' }, 'traces has no option url'],
  ])('the option %j: is refused, and not quoted', (given, message) => {
    const options = { dataDirectory: 'a', listen: '1.invalid:1', found: true }
    const parse = () => parseNodeOptions({ ...options, traces: given as typeof TRACES })
    expect(parse).toThrow(message)
    expect(parse).not.toThrow('hush')
  })
})
