import type { CassioClient, WriteReceipt } from '@cassiopeia/client'
import { encodeTrace, MessageType } from '@cassiopeia/protocol'
import type { SimulatedCluster, SimulatedClusterOptions } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { SHORTCUTS } from '../../../src/base/common/shortcuts'
import { connectClient, failure, withCluster } from '../../node/support'
import { cellOf, WireClient } from '../../node/wire-client'
import { type Recorded, TestCollector, TestTracer, TRACES, treeOf } from './support'

const PARENT = { traceId: 'ab'.repeat(16), spanId: 'cd'.repeat(8), from: 'caller' }
const TRACEPARENT = `00-${PARENT.traceId}-${PARENT.spanId}-01`

interface World {
  readonly cluster: SimulatedCluster
  readonly client: CassioClient
  readonly tracer: TestTracer
  readonly collector: TestCollector
  /** Runs calls, and waits for their spans. @returns the SDK's spans of these calls. */
  traced(work: () => Promise<unknown>): Promise<Recorded[]>
  treeOf(work: () => Promise<unknown>): Promise<string[]>
}

function withTraces(
  { node, ...options }: Omit<SimulatedClusterOptions, 'simulated'>,
  body: (world: World) => Promise<void>,
): Promise<unknown> {
  const all = { traces: TRACES, partitionBits: 10, antiEntropy: false, ...node }
  return withCluster({ ...options, node: all }, async (cluster) => {
    const [collector, tracer] = [new TestCollector(cluster), new TestTracer()]
    const client = await connectClient(cluster, { tracer })
    await cluster.advance(1_000)
    const traced = async (work: () => Promise<unknown>) => {
      tracer.ended.length = 0
      await cluster.run(work)
      await cluster.advance(2_100)
      return [...tracer.ended]
    }
    const tree = async (work: () => Promise<unknown>) =>
      treeOf((await traced(work))[0]!, collector.spans)
    await body({ cluster, client, tracer, collector, traced, treeOf: tree })
    expect(cluster.fatalErrors).toEqual([])
    await cluster.run(client.disconnect())
  })
}

const namesIn = ({ traceId }: Pick<Recorded, 'traceId'>, { spans }: TestCollector) =>
  spans.filter((span) => span.traceId === traceId).map(({ name }) => name)

describe('traces: the tree of spans', () => {
  test('three nodes: each kind of call reaches the replicas, and no span has a key or value', () =>
    withTraces({}, async ({ cluster, client, tracer, collector, traced, treeOf: tree }) => {
      // A slow packet would make the SDK or a node hedge a read, which adds spans.
      cluster.simulation.setLink({ tailProbability: 0 })
      expect(await tree(() => client.set('private-key', 'private-value'))).toEqual([
        '> put',
        '  commit',
        '  replica write ×2',
        '    > replica write',
        '      commit',
      ])
      expect(tracer.ended[0]!.attributes).toEqual({
        'db.system.name': 'cassiopeia',
        'db.operation.name': 'set',
        'server.address': expect.stringMatching(/^\d\.invalid$/),
        'server.port': 9000,
        'cassiopeia.consistency': 'QUORUM',
        'cassiopeia.requests': 1,
      })
      expect(await tree(() => client.get('private-key'))).toEqual([
        '> get',
        '  replica read',
        '    > replica read',
        '      store read',
        '  store read',
      ])
      const counted = (await tree(() => client.increment('private-count'))).join('\n')
      expect(counted).toMatch(/> serial\n +round\n/)
      expect(counted).toMatch(/serial-prepare\n +> serial-prepare/)
      expect(counted).toMatch(/serial-accept( ×2)?\n +> serial-accept/)

      const moved = await tree(() =>
        client.transaction(async (t) => {
          t.set('private-a', await t.get('private-count'))
          t.set('private-b', 'private-value')
        }),
      )
      // A lookup asks the third replica only if the first two differ.
      const upper = moved.filter((line) => !line.startsWith('      '))
      expect(upper.filter((line, i) => line !== upper[i - 2] || line !== upper[i - 1])).toEqual([
        '> serial',
        '  lookup',
        '    serial-look',
        '    serial-look',
        '> transaction',
        '  lookup',
        '    serial-look',
        '    serial-look',
        '  transaction commit',
        '    round',
        '  transaction lock',
        '    round ×2',
        '  transaction unlock',
        '    round ×2',
      ])

      const [batch, ...others] = await traced(() =>
        client.getMany(
          Array.from({ length: 150 }, (_, i) => `private-${i}`),
          { consistency: 'ONE' },
        ),
      )
      expect([batch!.attributes['db.operation.batch.size'], others]).toEqual([150, []])
      expect(namesIn(batch!, collector).filter((name) => name === 'get')).toHaveLength(150)

      const [wrong] = await traced(() => failure(client.increment('private-key')))
      const failed = collector.spans.find(({ parentSpanId }) => parentSpanId === wrong!.spanId)!
      for (const { status, attributes } of [wrong!, failed]) {
        expect([status, attributes['error.type']]).toEqual([{ code: 2 }, 'CASSIO_INVALID'])
      }

      const headers = { traceparent: TRACEPARENT }
      await ask(cluster, 'PUT', '/v1/keys/private-key', { headers, body: 'private-value' })
      await ask(cluster, 'POST', '/v1/counters/private-count', { headers })
      const unsampled = { traceparent: TRACEPARENT.replace(/1$/, '0') }
      await ask(cluster, 'GET', '/v1/keys/private-key', { headers: unsampled })
      await ask(cluster, 'GET', '/health', { headers })
      await cluster.advance(2_100)
      expect(treeOf(PARENT, collector.spans).filter((line) => !line.startsWith('    '))).toEqual([
        '> POST /v1/counters/{key...}',
        '  round',
        '> PUT /v1/keys/{key...}',
        '  commit',
        '  replica write ×2',
      ])

      expect(collector.requests.map(({ body }) => String(body)).join()).not.toContain('private')
      const byId = new Map(collector.spans.map((span) => [span.spanId, span]))
      expect(byId.size).toBe(collector.spans.length)
      for (const { startTimeUnixNano, endTimeUnixNano } of collector.spans) {
        expect(BigInt(endTimeUnixNano!) >= BigInt(startTimeUnixNano!)).toBe(true)
      }
    }))

  test('the spans of replicas have the tracestate', () =>
    withTraces({}, async ({ cluster, client, tracer, collector, traced }) => {
      tracer.state = 'ot=th:8, a=b'
      const headers = { traceparent: TRACEPARENT, tracestate: tracer.state }
      await ask(cluster, 'PUT', '/v1/keys/a', { headers, body: '1' })
      await traced(() => client.set('b', 1))
      const statesOf = (name: string) =>
        collector.spans.filter((span) => span.name === name).map((span) => span.traceState)
      expect(statesOf('PUT /v1/keys/{key...}')).toEqual(['ot=th:8,a=b'])
      expect(statesOf('put')).toEqual(['ot=th:8,a=b'])
      expect(statesOf('commit')).toEqual(Array(6).fill('ot=th:8,a=b'))
    }))

  test('calls that share a request or a round: each has it in its own trace', () =>
    withTraces({}, async ({ client, tracer, collector, traced }) => {
      const add = (n = 0) => n + 1
      const calls = await traced(async () => {
        tracer.isSampled = false
        const first = client.update<number>('shared', add)
        tracer.isSampled = true
        await Promise.all([
          first,
          client.update<number>('shared', add),
          client.update<number>('shared', add),
        ])
      })
      const requests = calls.map((call) => namesIn(call, collector).includes('serial'))
      expect(requests).toEqual([false, true, true])

      const counts = await traced(() => Promise.all([1, 2, 3, 4].map(() => client.increment('n'))))
      for (const call of counts) expect(namesIn(call, collector)).toContain('serial')

      const adds = await traced(() =>
        Promise.all([...'abcdef'].map((x) => client.setAt('s').add(x))),
      )
      expect(adds).toHaveLength(6)
      for (const call of adds) expect(namesIn(call, collector)).toContain('round')
      expect(collector.spans.some(({ name, links }) => name === 'round' && links)).toBe(true)

      const many = await traced(() =>
        Promise.all([...'abcdefgh'].map((key) => client.increment(key))),
      )
      for (const call of many) expect(namesIn(call, collector)).toContain('serial-accept')
    }))

  test('a write is relayed to another datacenter: its span there has a commit, and ends', () =>
    withTraces(
      { datacenters: { east: 1, west: 2 }, node: { home: 'east' } },
      async ({ cluster, collector }) => {
        const headers = { traceparent: TRACEPARENT }
        await ask(cluster, 'PUT', '/v1/keys/key', { headers, body: 'value' })
        await cluster.advance(2_100)
        expect(treeOf(PARENT, collector.spans)).toEqual([
          '> PUT /v1/keys/{key...}',
          '  commit',
          '  replica write',
          '    > replica write',
          '      commit',
        ])
        expect(collector.spans.filter(({ attributes }) => 'error.type' in attributes)).toEqual([])
      },
    ))

  test('one node: its shortcuts have their spans', () =>
    withTraces({ nodes: 1 }, async ({ client, treeOf: tree }) => {
      expect(await tree(() => client.set('a', 1))).toEqual(['> put', '  commit'])
      expect(await tree(() => client.get('a'))).toEqual(['> get'])
      expect(await tree(() => client.increment('a'))).toEqual(['> serial', '  round'])
      const both = () => client.transaction((t) => ['a', 'b'].map((key) => t.set(key, 1)))
      expect(await tree(both)).toEqual(['> transaction', '  commit'])
    }))

  test('a coordinator is paused: the repeated request belongs to the same call', () =>
    withTraces({}, async ({ cluster, client, collector, traced }) => {
      cluster.pause(0)
      const calls = await traced(() => Promise.all([...'abcdefgh'].map((k) => client.set(k, 1))))
      const repeated = calls.filter(({ attributes }) => attributes['cassiopeia.requests'] === 2)
      expect(repeated.length).toBeGreaterThan(0)
      for (const call of repeated) expect(namesIn(call, collector).join()).toMatch(/put|serial/)
      await cluster.advance(15_000)
      const unanswered = collector.spans.filter(({ status }) => status !== undefined)
      expect(unanswered.length).toBeGreaterThan(0)
      for (const { attributes } of unanswered)
        expect(attributes['server.address']).toBe('1.invalid')
      cluster.resume(0)
    }))
})

describe('traces: requests are served as without them', () => {
  /** Calls on few keys, all sent in one turn. @returns their results, in the order of arrival. */
  async function workload(client: CassioClient): Promise<unknown[]> {
    const results: unknown[] = []
    const note = (name: string, call: Promise<unknown>) =>
      call.catch(({ code }) => code).then((result) => results.push([name, result]))
    const stampOf = ({ stamp, applied }: WriteReceipt) => [stamp, applied]
    for (let i = 0; i < 2; i += 1) {
      await Promise.all([
        note('set', client.set('a', i).then(stampOf)),
        note('set again', client.set('a', `${i}!`).then(stampOf)),
        note('get', client.get('a')),
        note('add', client.increment('n')),
        note('add again', client.increment('n', 10)),
        note('wrong', client.increment('a')),
        note('absent', client.set('once', i, { ifAbsent: true }).then(stampOf)),
        note(
          'update',
          client.update<number>('u', (n = 0) => n + 1),
        ),
        note('touch', client.touch('once', { ttlMs: 60_000 })),
        note(
          'transaction',
          client.transaction(async (t) => {
            t.set('x', ((await t.get<number>('x')) ?? 0) + 1)
            t.set('y', i)
          }),
        ),
      ])
    }
    return [...results, await client.getMany(['a', 'n', 'once', 'u', 'x', 'y'])]
  }

  deepTest.each([
    [1, 'all', undefined],
    [3, 'all', undefined],
    [3, 'no', SHORTCUTS],
  ])('%d nodes with %s shortcuts: the same answers in the same order', async (nodes, _, off) => {
    const runs: unknown[] = []
    for (const isSampled of [false, true]) {
      await withTraces({ nodes, node: { shortcutsOff: off } }, async (world) => {
        world.tracer.isSampled = isSampled
        // Both runs get the same schedule: the bytes of TRACE take no time, and the exporter's
        // timers do not change how the order of simultaneous events is drawn.
        const { simulation } = world.cluster
        simulation.setLink({ bytesPerMs: Number.POSITIVE_INFINITY })
        Object.assign(Reflect.get(simulation, 'scheduler'), { ties: { u32: () => 0 } })
        await world.traced(async () => runs.push(await workload(world.client)))
        expect(world.collector.spans.length > 0).toBe(isSampled)
      })
    }
    expect(runs[1]).toEqual(runs[0])
  })

  test.each([TRACES, undefined])('traces %j: TRACE without its request has no effect', (traces) =>
    withTraces({ nodes: 1, node: { traces } }, async ({ cluster, collector }) => {
      const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!)
      for (let id = 0; id < 2_000; id += 1)
        wire.writer.write(MessageType.TRACE, encodeTrace(id, PARENT))
      wire.send(MessageType.TRACE, Buffer.from('nonsense'))
      wire.put(7, cellOf('a', 'b'))
      wire.get(1_999, 'other')
      expect([await wire.answer(7), await wire.answer(1_999)]).toEqual(['written', 'not found'])
      for (let i = 0; i < 100; i += 1) wire.writer.write(MessageType.TRACE, encodeTrace(8, PARENT))
      wire.call(8, 'private-method')
      expect(await wire.answer(8)).toMatch(/^CASSIO_/)
      await cluster.advance(1_100)
      expect(treeOf(PARENT, collector.spans)).toEqual(traces ? ['> call ×8'] : [])
    }),
  )
})
