import { sleep } from '@cassiopeia/env'
import { parseNodeOptions, type SimulatedCluster, type TraceOptions } from '@cassiopeia/server'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { QUEUED_SPANS_MAX } from '../../../src/services/traces/span-exporter'
import { connectClient, withCluster } from '../../node/support'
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
  more: Partial<TraceOptions> = {},
): Promise<unknown> {
  const node = { traces: { ...traces, ...more }, partitionBits: 10 }
  return withCluster({ nodes: 1, node }, async (cluster) => {
    const client = await connectClient(cluster, { tracer: new TestTracer() })
    const read = (count: number) => cluster.run(client.getMany(Array(count).fill('a')))
    await body(cluster, new TestCollector(cluster, node.traces.endpoint), read)
    await cluster.run(client.disconnect())
  })
}

const countsOf = (cluster: SimulatedCluster) => {
  const { spansExported, spansDropped } = cluster.node(0).counters
  return [spansExported, spansDropped]
}

const logOf = (cluster: SimulatedCluster) => JSON.stringify(cluster.machine(0).logLines())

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
        await cluster.advance(status === 503 ? 75_000 : 3_000)
        return collector.requests.map(({ atMs }) => atMs - collector.requests[0]!.atMs)
      }
      expect(await exportWith(401, 'Bearer hush is wrong')).toHaveLength(1)
      const repeats = await exportWith(503, '', { 'retry-after': '7' })
      const pauses = repeats.slice(1).map((ms, at) => ms - repeats[at]!)
      expect(pauses.map((ms) => ms >= 7_000 && ms < 16_100)).toEqual([true, true, true, true])
      expect(pauses[0]).not.toBe(pauses[1])
      expect(await exportWith(200, '{"partialSuccess":{"rejectedSpans":"1"}}')).toHaveLength(1)
      expect(await exportWith(200, '<html>')).toHaveLength(1)
      expect(countsOf(cluster)).toEqual([5, 7])
      const log = logOf(cluster)
      expect(log).toContain('"reason":"status 401"')
      const status = await ask(cluster, 'GET', '/v1/status')
      expect(status.status).toBe(200)
      expect(log + status.body).not.toContain('hush')
    }))

  test('a partial success: the log has the count and the reason, without secrets', () =>
    withNode(async (cluster, collector, read) => {
      for (const rejectedSpans of ['2', undefined]) {
        const partialSuccess = { rejectedSpans, errorMessage: 'hush is over quota' }
        const body = Buffer.from(JSON.stringify({ partialSuccess }))
        collector.answer = () => ({ ...ACCEPTED, body })
        await read(3)
        await cluster.advance(2_000)
      }
      expect(logOf(cluster)).toMatch(/has rejected spans.*"reason":"… is over quota","spans":2/)
      expect(logOf(cluster)).toContain('the collector warns about spans')
      expect(countsOf(cluster)).toEqual([4, 2])
    }))

  test('Retry-After: holds beyond 30 s, for the next spans, and for a node that stops', () =>
    withNode(async (cluster, collector, read) => {
      const headers = () => ({ 'retry-after': collector.requests.length < 5 ? '1' : '50' })
      collector.answer = () => ({ ...ACCEPTED, status: 429, headers: headers() })
      await read(1)
      await cluster.advance(35_000)
      expect([collector.requests.length, ...countsOf(cluster)]).toEqual([5, 0, 1])
      await read(1)
      await cluster.advance(50_000)
      await cluster.run(cluster.node(0).close())
      const [fifth, sixth, ...later] = collector.requests.slice(4)
      expect(sixth!.atMs - fifth!.atMs).toBeGreaterThanOrEqual(50_000)
      expect(later).toEqual([])
    }))

  test('compression, a timeout and certificates: reach the request; renewed files follow', () =>
    withNode(
      async (cluster, collector, read) => {
        await read(3)
        await cluster.advance(1_500)
        expect(logOf(cluster)).toMatch(/traces cannot be exported.*\/ca\.crt/)
        for (const text of ['first', 'renewed']) {
          await cluster.run(async () => {
            const { disk } = cluster.machine(0).ports
            const file = await disk.open('/new.crt', 'create')
            await file.append([Buffer.from(text)])
            await file.close()
            await disk.rename('/new.crt', '/ca.crt')
          })
          await read(1)
          await cluster.advance(text === 'first' ? 65_000 : 2_000)
        }
        expect(collector.spans).toHaveLength(5)
        expect(collector.requests).toMatchObject([
          { ca: 'first', timeoutMs: 2_500, headers: { 'content-encoding': 'gzip' } },
          { ca: 'renewed', headers: { 'user-agent': expect.stringMatching(/^Cassiopeia.*\/\d/) } },
        ])
      },
      { endpoint: 'https://a.invalid', caFile: '/ca.crt', compression: 'gzip', timeoutMs: 2_500 },
    ))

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
    [{ ...TRACES, compression: 'hush' }, 'must be gzip or none'],
    [{ ...TRACES, timeoutMs: -1 }, 'the timeoutMs of traces'],
    [{ ...TRACES, caFile: 'hush' }, 'needs an endpoint with https://'],
    [{ ...TRACES, url: 'hush' }, 'traces has no option url'],
  ])('the option %j: is refused, and not quoted', (given, message) => {
    const options = { dataDirectory: 'a', listen: '1.invalid:1', found: true }
    const parse = () => parseNodeOptions({ ...options, traces: given as typeof TRACES })
    expect(parse).toThrow(message)
    expect(parse).not.toThrow('hush')
  })
})
