import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, deepTest } from '../../../test/tiers'
import { connectClient, withCluster } from '../../kv/test/node/support'
import type { Answer } from './reply-parser'
import { encodeRequest, errorText, RespClient } from './resp-client'

const SECRET = 'a shared secret'

/** Writes requests in one piece, and gives their answers in order. */
async function pipeline(
  cluster: SimulatedCluster,
  client: RespClient,
  requests: readonly (readonly (string | number | Buffer)[])[],
): Promise<Answer[]> {
  client.write(Buffer.concat(requests.map(encodeRequest)))
  return cluster.run(Promise.all(requests.map(() => client.next())))
}

describe('resp session', () => {
  test('resp: a pipeline: each request sees the effects of earlier ones, and answers come in order', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const random = cluster.simulation.random('pipeline')
      const model = new Map<string, string>()
      const requests: (string | number)[][] = []
      const expected: unknown[] = []
      for (let i = 0; i < byTier(600, 3_000); i += 1) {
        const key = `k${random.below(40)}`
        const kind = random.below(10)
        if (kind < 4) {
          requests.push(['SET', key, i])
          model.set(key, `${i}`)
          expected.push('OK')
        } else if (kind < 8) {
          requests.push(['GET', key])
          expected.push(model.get(key) ?? null)
        } else if (kind === 8) {
          requests.push(['DEL', key, 'k0'])
          const found = new Set([key, 'k0'].filter((each) => model.delete(each)))
          expected.push(found.size)
        } else {
          requests.push(['MGET', key, 'k1', 'k2'])
          expected.push([key, 'k1', 'k2'].map((each) => model.get(each) ?? null))
        }
      }
      expect(await pipeline(cluster, client, requests)).toEqual(expected)
    })
  })

  // They were refused with CASSIO_OVERLOADED, which stops redis-benchmark.
  deepTest.each([
    ['SET', []],
    ['SET', ['EX', 100]],
    ['MSET', []],
  ])(
    'resp: more large writes at once than a store takes: they wait, and none is refused (%s %j)',
    async (command, options) => {
      await withCluster({ nodes: 1, seed: 3 }, async (cluster) => {
        cluster.machine(0).disk.faults.slowFactor = 500
        const value = Buffer.alloc(200_000, 'v')
        const clients = await Promise.all(
          Array.from({ length: 12 }, (_, i) => RespClient.dial(cluster, 0, `redis-${i}`)),
        )
        const answers = clients.map((client, c) => {
          const requests = Array.from({ length: 12 }, (_, i) => [
            command,
            `k${c}-${i}`,
            value,
            ...options,
          ])
          return pipeline(cluster, client, requests)
        })
        expect(new Set((await Promise.all(answers)).flat())).toEqual(new Set(['OK']))
      })
    },
  )

  test('resp: a protocol error after a full pipeline: all earlier requests are answered first', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      for (const count of [1, 255, 256, 257]) {
        const client = await RespClient.dial(cluster)
        const requests = Array.from({ length: count }, (_, i) => encodeRequest(['GET', `k${i}`]))
        client.write(Buffer.concat([...requests, Buffer.from('*1\r\n?')]))
        const answers = Array.from({ length: count + 1 }, () => client.next())
        const [fault, ...found] = (await cluster.run(Promise.all(answers))).reverse()
        expect(found).toEqual(requests.map(() => null))
        expect(errorText(fault!)).toBe("ERR Protocol error: expected '$', got '?'")
        await cluster.simulation.runUntil(() => client.closed)
      }
    })
  })

  test('resp: a pipeline of GETs for keys of this node and of others: each gets its own answer', async () => {
    const node = { replicationFactor: 1 }
    await withCluster({ nodes: 3, seed: 12, node }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const keys = Array.from({ length: 100 }, (_, i) => `k${i}`)
      await cluster.run(client.ask('MSET', ...keys.flatMap((key) => [key, `value of ${key}`])))
      const answers = await pipeline(
        cluster,
        client,
        keys.map((key) => ['GET', key]),
      )
      expect(answers).toEqual(keys.map((key) => `value of ${key}`))
    })
  })

  test('resp: a protocol error after local GETs: they are answered first', async () => {
    await withCluster({ nodes: 1, seed: 13 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('SET', 'a', 1))
      client.write(Buffer.concat([encodeRequest(['GET', 'a']), Buffer.from('*1\r\n?')]))
      const [found, fault] = await cluster.run(Promise.all([client.next(), client.next()]))
      expect(found).toBe('1')
      expect(errorText(fault)).toMatch(/^ERR Protocol error/)
    })
  })

  test('resp: requests arrive while one is blocked: most stay unread in the socket', async () => {
    await withCluster({ nodes: 1, seed: 14 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('PING'))
      // Slow enough to block the write, but for much less than its timeout.
      cluster.machine(0).disk.faults.slowFactor = 500
      client.write(Buffer.concat([encodeRequest(['SET', 'a', 1]), encodeRequest(['GET', 'a'])]))
      await cluster.advance(10)
      const more = encodeRequest(['SET', 'b', Buffer.alloc(10_000)])
      for (let i = 0; i < 200; i += 1) client.write(more)
      await cluster.advance(100)
      expect(client.received).toBe('+PONG\r\n'.length)
      expect(client.unsentBytes).toBeGreaterThan(1_000_000)
      cluster.machine(0).disk.faults.slowFactor = 1
      const answers = Array.from({ length: 202 }, () => client.next())
      expect((await cluster.run(Promise.all(answers))).slice(0, 3)).toEqual(['OK', '1', 'OK'])
    })
  })

  // printf 'SET a 1\r\n...' | nc -N
  test('resp: a client half-closes after its requests: they are executed and answered', async () => {
    await withCluster({ nodes: 3, seed: 15 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const requests = [
        ['SET', 'a', 1],
        ['SET', 'a', 2],
        ['GET', 'a'],
        ['ECHO', 'b'],
      ]
      const answers = pipeline(cluster, client, requests)
      client.end()
      expect(await answers).toEqual(['OK', 'OK', '2', 'b'])
      await cluster.simulation.runUntil(() => client.closed, 1_000)
      const other = await RespClient.dial(cluster)
      expect(await cluster.run(other.ask('INFO'))).toMatch(/^connected_clients:1\r$/m)
      // Nothing asked, and half a request: nothing to wait for.
      for (const bytes of ['', '*2\r\n$3\r\nGET\r\n', 'PING']) {
        const silent = await RespClient.dial(cluster)
        silent.write(bytes)
        silent.end()
        await cluster.simulation.runUntil(() => silent.closed, 1_000)
        expect(silent.received).toBe(0)
      }
    })
  })

  // Clients take whatever comes for the answer to their oldest request, and fail when there is none.
  test('resp: a node stops: sends nothing to an idle client', async () => {
    await withCluster({ nodes: 1, seed: 18 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      expect(await cluster.run(client.ask('SET', 'a', 1))).toBe('OK')
      await cluster.run(cluster.node(0).close())
      await cluster.simulation.runUntil(() => client.closed)
      expect(client.received).toBe('+OK\r\n'.length)
    })
  })

  test('resp: requests behind QUIT: not carried out', async () => {
    await withCluster({ nodes: 1, seed: 3 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const requests = [['SET', 'a', 1], ['QUIT'], ['SET', 'a', 2]]
      const answers = await pipeline(cluster, client, requests)
      expect(answers.map((each) => (each instanceof Error ? each.message : each))).toEqual([
        'OK',
        'OK',
        'closed',
      ])
      const other = await RespClient.dial(cluster)
      expect(await cluster.run(other.ask('GET', 'a'))).toBe('1')
    })
  })

  test('resp: a request that never ends: the connection is closed, while an idle one may stay', async () => {
    await withCluster({ nodes: 1, seed: 4 }, async (cluster) => {
      const idle = await RespClient.dial(cluster)
      const endless = await RespClient.dial(cluster)
      expect(await cluster.run(idle.ask('PING'))).toBe('PONG')
      endless.write('*2\r\n$3\r\nGET\r\n$1000000\r\n')
      const [answer] = await Promise.all([
        cluster.run(endless.next()),
        (async () => {
          for (let i = 0; i < 30 && !endless.closed; i += 1) {
            endless.write('x')
            await cluster.advance(1_000)
          }
        })(),
      ])
      expect(errorText(answer)).toBe(
        'ERR CASSIO_PROTOCOL Protocol error: a request took too long to arrive',
      )
      await cluster.simulation.runUntil(() => endless.closed)
      await cluster.advance(600_000)
      expect(await cluster.run(idle.ask('PING'))).toBe('PONG')
    })
  })

  test('resp: a client that asks for much and reads nothing: not read, then dropped; others are served', async () => {
    const node = { outputPauseBytes: 100_000, outputBytesMax: 2_000_000, frameTimeoutMs: 1_000 }
    await withCluster({ nodes: 3, seed: 5, node }, async (cluster) => {
      const [deaf, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      await cluster.run(other.ask('SET', 'large', Buffer.alloc(50_000, 'x')))
      await cluster.run(deaf.ask('PING'))
      deaf.pause()
      const before = cluster.node(0).counters.reads
      for (let i = 0; i < 1_000 && !deaf.closed; i += 1) {
        deaf.write(encodeRequest(['GET', 'large']))
        if (i % 100 === 0) await cluster.advance(10)
      }
      await cluster.advance(3_000)
      // Once much waits for it, no more of its requests are begun.
      expect(cluster.node(0).counters.reads - before).toBeLessThan(500)
      expect(await cluster.run(other.ask('PING'))).toBe('PONG')
      await cluster.advance(60_000)
      deaf.resume()
      await cluster.simulation.runUntil(() => deaf.closed)
      expect(await cluster.run(other.ask('STRLEN', 'large'))).toBe(50_000)
    })
  })

  test('resp: a client that says QUIT and reads nothing: its answers are not kept for ever', async () => {
    const node = { outputPauseBytes: 1_000_000 }
    await withCluster({ nodes: 1, seed: 16, node }, async (cluster) => {
      const deaf = await RespClient.dial(cluster)
      await cluster.run(deaf.ask('SET', 'large', Buffer.alloc(500_000, 'x')))
      deaf.pause()
      const requests = [...Array.from({ length: 10 }, () => ['GET', 'large']), ['QUIT']]
      deaf.write(Buffer.concat(requests.map(encodeRequest)))
      await cluster.advance(300_000)
      deaf.resume()
      await cluster.simulation.runUntil(() => deaf.closed)
      expect(deaf.received).toBeLessThan(5_000_000)
    })
  })

  test('resp: a request waits for its client to read: its timeout starts when it runs', async () => {
    const node = { outputPauseBytes: 100_000, respTimeoutMs: 200, gossipIntervalMs: 10_000 }
    await withCluster({ nodes: 1, seed: 17, node }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('SET', 'large', Buffer.alloc(500_000, 'x')))
      cluster.machine(0).disk.faults.slowFactor = 50
      for (const pauseMs of [300, 500, 700, 900]) {
        client.pause()
        client.write(Buffer.concat([1, 2].map(() => encodeRequest(['GET', 'large']))))
        await cluster.advance(10)
        client.write(encodeRequest(['SET', 'a', pauseMs]))
        await cluster.advance(pauseMs)
        client.resume()
        const answers = [client.next(), client.next(), client.next()]
        expect((await cluster.run(Promise.all(answers)))[2]).toBe('OK')
      }
    })
  })

  test('resp: a client that reads late: gets every answer, whole and in order', async () => {
    const node = { outputPauseBytes: 100_000 }
    await withCluster({ nodes: 3, seed: 6, node }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const names = Array.from({ length: 200 }, (_, i) => `k${i}`)
      const textOf = (name: string) => name.repeat(2_000)
      await cluster.run(client.ask('MSET', ...names.flatMap((name) => [name, textOf(name)])))
      client.pause()
      client.write(Buffer.concat(names.map((name) => encodeRequest(['GET', name]))))
      await cluster.advance(2_000)
      client.resume()
      const answers = await cluster.run(Promise.all(names.map(() => client.next())))
      expect(answers).toEqual(names.map(textOf))
    })
  })

  test('resp: a pipeline reads more hashes than may wait unread: all are answered, before later writes', async () => {
    const node = { outputPauseBytes: 100_000, outputBytesMax: 2_000_000 }
    await withCluster({ nodes: 3, seed: 6, node }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const names = Array.from({ length: 40 }, (_, i) => `h${i}`)
      const textOf = (name: string) => name.padEnd(100_000)
      for (const name of names) await cluster.run(client.ask('HSET', name, 'f', textOf(name)))
      client.pause()
      const reads = names.map((name) => client.ask('HGETALL', name))
      const writes = names.map((name) => client.ask('HSET', name, 'f', 'new'))
      await cluster.advance(2_000)
      client.resume()
      expect(await cluster.run(Promise.all(writes))).toEqual(names.map(() => 0))
      expect(await Promise.all(reads)).toEqual(names.map((name) => ['f', textOf(name)]))
    })
  })

  test('resp: an answer of many values that is too large: refused as a whole', async () => {
    const node = { outputBytesMax: 2_000_000 }
    await withCluster({ nodes: 1, seed: 7, node }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('SET', 'large', Buffer.alloc(300_000)))
      const ask = (count: number) =>
        cluster.run(client.ask('MGET', ...Array.from({ length: count }, () => 'large')))
      expect(await ask(6)).toHaveLength(6)
      expect(errorText(await ask(7))).toMatch(/^TRYAGAIN CASSIO_OVERLOADED the answer would be /)
    })
  })

  test('resp: with a secret: little is revealed before AUTH, and AUTH must come soon', async () => {
    await withCluster(
      { nodes: byTier(2, 3), seed: 8, node: { secret: SECRET } },
      async (cluster) => {
        const sdk = await connectClient(cluster, { secret: SECRET })
        const client = await RespClient.dial(cluster)
        const wrong = /^WRONGPASS invalid username-password pair/
        for (const [request, expected] of [
          [['GET', 'k'], /^NOAUTH Authentication required\.$/],
          [['SET', 'k', 'v'], /^NOAUTH /],
          [['PING'], /^NOAUTH /],
          [['FOO'], /^NOAUTH /],
          [['HELLO', '3'], /^NOAUTH .*HELLO must be called/],
          [['AUTH', 'wrong'], wrong],
          [['AUTH', `${SECRET} `], wrong],
          [['AUTH', 'admin', SECRET], wrong],
          [['HELLO', '3', 'AUTH', 'default', 'wrong'], wrong],
        ] as const) {
          expect(errorText(await cluster.run(client.ask(...request)))).toMatch(expected)
        }
        expect(await cluster.run(client.ask('AUTH', SECRET))).toBe('OK')
        expect(await cluster.run(client.ask('SET', 'k', 'v'))).toBe('OK')
        expect(await cluster.run(sdk.get('k'))).toBe('v')
        await cluster.advance(60_000)
        expect(await cluster.run(client.ask('GET', 'k'))).toBe('v')

        // The delays of wrong passwords add up to more than the time to log in.
        const unsure = await RespClient.dial(cluster, 1)
        for (let i = 0; i < 7; i += 1) {
          expect(errorText(await cluster.run(unsure.ask('AUTH', 'wrong')))).toMatch(/^WRONGPASS/)
        }
        expect(await cluster.run(unsure.ask('AUTH', SECRET))).toBe('OK')

        // A pipeline that begins with AUTH, as clients send it.
        const second = await RespClient.dial(cluster, 1)
        const answers = await pipeline(cluster, second, [
          ['HELLO', 3, 'AUTH', 'default', SECRET],
          ['GET', 'k'],
          ['RESET'],
          ['GET', 'k'],
        ])
        expect(answers.slice(1, 3)).toEqual(['v', 'RESET'])
        expect(errorText(answers[3]!)).toMatch(/^NOAUTH /)
        // After RESET it is a stranger again.
        expect(errorText(await cluster.run(second.next()))).toMatch(/Authentication took too long/)
        await cluster.simulation.runUntil(() => second.closed)
        await cluster.run(sdk.disconnect())
      },
    )
  })

  test('resp: before AUTH: eleven words, 16 KiB or endless requests close the connection', async () => {
    await withCluster({ nodes: 1, seed: 9, node: { secret: SECRET } }, async (cluster) => {
      const words = (count: number) => Array.from({ length: count }, () => 'AUTH')
      for (const [request, expected] of [
        [words(10), /^ERR syntax error/],
        [words(11), /^ERR Protocol error: invalid multibulk length/],
        [['AUTH', Buffer.alloc(16 * 1024)], /^WRONGPASS /],
        [['AUTH', Buffer.alloc(16 * 1024 + 1)], /^ERR Protocol error: invalid bulk length/],
      ] as const) {
        const client = await RespClient.dial(cluster)
        expect(errorText(await cluster.run(client.ask(...request)))).toMatch(expected)
        client.destroy()
      }
      const talker = await RespClient.dial(cluster)
      talker.write('PING\r\n')
      let asked = 0
      while (!talker.closed && asked < 100_000) {
        talker.write('PING\r\n'.repeat(100))
        asked += 100
        await cluster.advance(100)
      }
      expect(talker.closed).toBe(true)
      expect(asked).toBeLessThan(10_000)
    })
  })

  test('resp: input that is not RESP: one Redis or HTTP error, then the connection closes', async () => {
    await withCluster({ nodes: 1, seed: 10 }, async (cluster) => {
      for (const [bytes, expected] of [
        [Buffer.from([22, 3, 1, 2, 0, 1, 0, 1, 252]), /^-ERR Protocol error: expected '\*'\r\n$/],
        [Buffer.from('\r\nPOST / HTTP/1.1\r\n\r\n'), /^HTTP\/1\.1 400 Bad Request\r\n/],
        [Buffer.from('*1\r\n$9999999999\r\n'), /^-ERR Protocol error: invalid bulk length\r\n$/],
      ] as const) {
        const client = await RespClient.dial(cluster)
        client.write(bytes)
        await cluster.simulation.runUntil(() => client.closed)
        expect(client.rest).toMatch(expected)
      }
    })
  })

  test('resp: a client that leaves in the middle of its requests: they end, and nothing is kept', async () => {
    await withCluster({ nodes: 3, seed: 11 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      client.write(
        Buffer.concat(Array.from({ length: 500 }, (_, i) => encodeRequest(['SET', i, i]))),
      )
      client.write(encodeRequest(['KEYS', '*']))
      await cluster.advance(1)
      client.destroy()
      await cluster.advance(30_000)
      const other = await RespClient.dial(cluster)
      const info = (await cluster.run(other.ask('INFO'))) as string
      expect(info).toMatch(/^connected_clients:1\r$/m)
      expect(info).toMatch(/^operations_in_flight:0\r$/m)
    })
  })
})
