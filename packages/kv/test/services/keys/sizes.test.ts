import { type ControlMethod, cellBytes, writeCell } from '@cassiopeia/protocol'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { withCluster } from '../../node/support'
import { WireClient } from '../../node/wire-client'

const INVALID = 'CASSIO_INVALID'
const TOKEN = '0'.repeat(32)
const EMPTY = Buffer.alloc(0)

describe('sizes: an empty key: one code, whatever protocol it came by', () => {
  test('sizes: native: each request that names a key', async () => {
    await withCluster({ nodes: 1, seed: 'empty keys' }, async (cluster) => {
      const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!)
      const cell = Buffer.alloc(cellBytes(0, 1))
      writeCell(cell, 0, EMPTY, Buffer.from('v'), 0, 0)
      const read = { key: EMPTY, stamp: TOKEN, isThere: false }
      const calls: [ControlMethod, object][] = [
        ['serial', { key: EMPTY, token: TOKEN, command: { do: 'get' } }],
        ['serial', { key: EMPTY, token: TOKEN, command: { do: 'del' } }],
        ['transaction', { reads: [read], writes: [] }],
        ['transaction', { reads: [], writes: [{ key: EMPTY, value: null }] }],
        ['explain', { key: EMPTY }],
        ['touch', { key: EMPTY, level: 'QUORUM' }],
        ['watch', { id: TOKEN, filter: { key: EMPTY }, answered: 0, waitMs: 0 }],
      ]
      wire.get(1, '')
      expect(await wire.answer(1)).toBe(INVALID)
      wire.put(1, cell)
      expect(await wire.answer(1)).toBe(INVALID)
      for (const [method, params] of calls) {
        wire.call(1, method, params)
        expect([method, await wire.answer(1)]).toEqual([method, INVALID])
      }
    })
  })

  test('sizes: Redis: single commands, several keys, transactions and scripts', async () => {
    await withCluster({ nodes: 1, seed: 'empty keys' }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const commands = [
        ['GET', ''],
        ['SET', '', 'v'],
        ['INCR', ''],
        ['EXPIRE', '', '1'],
        ['MSETNX', 'a', '1', '', '2'],
        ['LMOVE', '', 'b', 'LEFT', 'LEFT'],
        ['EVAL', "return redis.call('GET', '')", '0'],
        ['WATCH', ''],
      ]
      for (const [name, ...words] of commands) {
        const answer = await cluster.run(client.ask(name!, ...words))
        expect([name, String(answer)]).toEqual([name, expect.stringContaining(INVALID)])
      }
    })
  })

  test('sizes: HTTP: a path, and a line of a batch', async () => {
    await withCluster({ nodes: 1, seed: 'empty keys' }, async (cluster) => {
      for (const method of ['GET', 'PUT', 'DELETE']) {
        const { status, body } = await ask(cluster, method, '/v1/keys/')
        expect([method, status, JSON.parse(body)]).toMatchObject([method, 400, { code: INVALID }])
      }
      const lines = ['get', 'delete'].map((what) => `{"do":"${what}","key":""}\n`).join('')
      const { body } = await ask(cluster, 'POST', '/v1/batch', { body: lines })
      expect(body.match(/CASSIO_[A-Z_]+/g)).toContain(INVALID)
    })
  })
})
