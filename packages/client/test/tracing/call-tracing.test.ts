import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { trace } from '@opentelemetry/api'
import { connectClient, failure, withCluster } from '../../../kv/test/node/support'
import { TestTracer } from '../../../kv/test/services/traces/support'

function withClient(
  options: ClientOptions,
  body: (client: CassioClient) => Promise<void>,
): Promise<unknown> {
  return withCluster({ nodes: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster, options)
    await cluster.run(() => body(client).finally(() => client.disconnect()))
  })
}

describe('client: tracer', () => {
  test('each call has one span, and the background has none', () => {
    const tracer = new TestTracer()
    const spansOf = async (work: Promise<unknown>) => {
      await work
      return tracer.ended.splice(0).map(({ name }) => name)
    }
    return withClient({ tracer }, async (client) => {
      expect(await spansOf(client.withPrefix('p/').set('a', 1))).toEqual(['set'])
      expect(await spansOf(client.ttl('p/a'))).toEqual(['ttl'])
      expect(
        await spansOf(
          client.setMany([
            ['p/b', 1],
            ['p/c', 2],
          ]),
        ),
      ).toEqual(['setMany'])
      expect(await spansOf(client.update('p/a', () => client.get('p/b')))).toEqual([
        'get',
        'update',
      ])
      const nested = client.transaction(async (t) => [await client.has('x'), await t.get('p/a')])
      expect(await spansOf(nested)).toEqual(['has', 'transaction'])
      expect(await spansOf(client.status())).toEqual(['status'])
      expect(new Set(await spansOf(client.deletePrefix('p/')))).toEqual(
        new Set(['scan', 'deletePrefix']),
      )
      const watch = client.watch({ prefix: 'p/' })
      expect(await spansOf(watch.started.then(() => watch.return()))).toEqual([])
    })
  })

  test("a call fails: its span has the error's class, and the caller gets the error itself", () => {
    const tracer = new TestTracer()
    return withClient({ tracer }, async (client) => {
      const error = new RangeError('private')
      expect(await failure(client.update('a', () => Promise.reject(error)))).toBe(error)
      expect(await failure(client.set('a', undefined))).toBeInstanceOf(TypeError)
      expect(tracer.ended.map(({ attributes }) => attributes['error.type'])).toEqual([
        'RangeError',
        'TypeError',
      ])
      expect(JSON.stringify(tracer.ended)).not.toContain('private')
    })
  })

  const broken = () => {
    throw new Error('broken')
  }
  const span = { spanContext: broken, setAttribute: broken, setStatus: broken, end: broken }

  test.each<[string, ClientOptions]>([
    ['of the API without an SDK', { tracer: trace.getTracer('cassiopeia') }],
    ['that throws', { tracer: { startSpan: broken } }],
    ['whose spans throw', { tracer: { startSpan: () => span } }],
  ])('a tracer %s: calls work', (_, options) =>
    withClient(options, async (client) => {
      await client.set('a', 1)
      expect(await client.increment('a')).toBe(2)
    }),
  )

  test.each([trace, null, 'cassiopeia'])('something else than a tracer: is refused', (tracer) => {
    const make = () => new CassioClient({ tracer } as never)
    if (tracer === null) expect(make).not.toThrow()
    else expect(make).toThrow(/tracer (has no startSpan|must be an object)/)
  })
})
