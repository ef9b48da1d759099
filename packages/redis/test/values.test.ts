import { connectClient, withCluster } from '../../kv/test/node/support'
import { cellOf, WireClient } from '../../kv/test/node/wire-client'
import { errorText, RespClient } from './resp-client'

const BINARY = Buffer.from([0, 255, 13, 10, 128])

describe('values across the SDK and RESP', () => {
  test('values: set by the SDK: text and bytes as they are, anything else as JSON by RESP', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const sdk = await connectClient(cluster)
      const resp = await RespClient.dial(cluster, 1)
      for (const [value, expected] of [
        ['text', 'text'],
        ['', ''],
        ['naïve ☃', 'naïve ☃'],
        [Buffer.from('bytes'), 'bytes'],
        [7, '7'],
        [1.5, '1.5'],
        [true, 'true'],
        [null, 'null'],
        [2n ** 60n, '"1152921504606846976"'],
        [{ user: 7, tags: ['a', null] }, '{"user":7,"tags":["a",null]}'],
        [new Map([['a', new Set([1])]]), '{"a":[1]}'],
        [{ bytes: Buffer.from('abc') }, '{"bytes":"YWJj"}'],
        [new Date(0), '"1970-01-01T00:00:00.000Z"'],
      ] as const) {
        await cluster.run(sdk.set('k', value))
        // The way of its own that GET has, and that of the other commands.
        expect(await cluster.run(resp.ask('GET', 'k'))).toBe(expected)
        expect(await cluster.run(resp.ask('MGET', 'k'))).toEqual([expected])
        expect(await cluster.run(resp.ask('STRLEN', 'k'))).toBe(Buffer.from(expected).length)
      }
      await cluster.run(sdk.disconnect())
    })
  })

  test('values: set by RESP: a string in the SDK when it is UTF-8, else a Buffer', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const sdk = await connectClient(cluster)
      const resp = await RespClient.dial(cluster, 1)
      for (const [value, expected] of [
        ['text', 'text'],
        ['', ''],
        ['naïve ☃', 'naïve ☃'],
        ['{"a":1}', '{"a":1}'],
        [BINARY, BINARY],
      ] as const) {
        for (const command of [
          ['SET', 'k', value],
          ['SET', 'k', value, 'EX', 100],
          ['MSET', 'k', value],
          ['SETEX', 'k', 100, value],
        ]) {
          expect(await cluster.run(resp.ask(...command))).toBe('OK')
          expect(await cluster.run(sdk.get('k'))).toEqual(expected)
        }
      }
      await cluster.run(sdk.disconnect())
    })
  })

  test('values: whose expiry is changed by RESP: keep their kind', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const sdk = await connectClient(cluster)
      const resp = await RespClient.dial(cluster, 1)
      for (const value of ['text', Buffer.from('bytes'), { a: [1] }]) {
        await cluster.run(sdk.set('k', value))
        expect(await cluster.run(resp.ask('EXPIRE', 'k', 100))).toBe(1)
        expect(await cluster.run(sdk.get('k'))).toEqual(value)
        expect(await cluster.run(resp.ask('PERSIST', 'k'))).toBe(1)
        expect(await cluster.run(sdk.get('k'))).toEqual(value)
      }
      await cluster.run(sdk.disconnect())
    })
  })

  test('values: fields that are named like methods: are data', async () => {
    await withCluster({ nodes: 1, seed: 4 }, async (cluster) => {
      const sdk = await connectClient(cluster)
      const resp = await RespClient.dial(cluster)
      await cluster.run(sdk.set('k', { toString: 1, toJSON: 2, n: 2n ** 60n }))
      const text = String(await cluster.run(resp.ask('GET', 'k')))
      expect(JSON.parse(text)).toEqual({ toString: 1, toJSON: 2, n: `${2n ** 60n}` })
      const invalid = { code: 'CASSIO_INVALID' }
      await expect(cluster.run(sdk.increment('k'))).rejects.toMatchObject(invalid)
      await cluster.run(sdk.set('k', new Map([[{ toString: 1 }, 1]])))
      expect(errorText(await cluster.run(resp.ask('GET', 'k')))).toMatch(/CASSIO_INVALID/)
      await cluster.run(sdk.disconnect())
    })
  })

  test('values: invalid bytes marked as MessagePack: an error, and the node keeps running', async () => {
    await withCluster({ nodes: 1, seed: 4 }, async (cluster) => {
      const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!)
      const cell = cellOf('k', Buffer.from('dc', 'hex'))
      cell[7] = 2
      wire.put(1, cell)
      expect(await wire.answer(1)).toBe('written')
      const resp = await RespClient.dial(cluster)
      for (const command of ['GET', 'MGET', 'GETEX', 'STRLEN']) {
        const answer = await cluster.run(resp.ask(command, 'k'))
        expect(errorText(answer)).toMatch(/CASSIO_INVALID not a valid MessagePack value/)
      }
      expect(errorText(await cluster.run(resp.ask('INCR', 'k')))).toMatch(/CASSIO_INVALID/)
      const sdk = await connectClient(cluster)
      await expect(cluster.run(sdk.increment('k'))).rejects.toMatchObject({
        code: 'CASSIO_INVALID',
      })
      await cluster.run(sdk.disconnect())
      expect(await cluster.run(resp.ask('EXISTS', 'k'))).toBe(1)
      expect(cluster.fatalErrors).toEqual([])
    })
  })
})
