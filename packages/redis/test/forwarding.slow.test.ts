import { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../test/tiers'
import { PeerCalls } from '../../kv/src/base/transport/peer-calls'
import { withCluster } from '../../kv/test/node/support'
import {
  forwardAllAt,
  type Internal,
  meetingNodeIn,
  partsOf,
} from '../../kv/test/replication/transactions/internals'
import { encodeRequest, errorText, RespClient } from './resp-client'

const COUNT = "redis.call('INCR', KEYS[1])"
const PUBLISHING = `local n = ${COUNT} return {n, redis.call('PUBLISH', 'news', n)}`
const PADDED = `${COUNT} return string.rep(string.rep('x', 1000), ARGV[1])`

interface Scene {
  readonly cluster: SimulatedCluster
  /** The node that passes all changes on. */
  readonly origin: number
  /** The node that executes them. Node ids decide which one that is. */
  readonly meeting: number
  /** The node that does neither. */
  readonly third: number
  /** A client of `origin`. */
  readonly client: RespClient
  /** How many calls have been passed on. */
  readonly passed: () => number
}

/** @param rewrite Changes the parameters of each call that is passed on. */
function withPassing(
  body: (scene: Scene) => Promise<void>,
  rewrite = (params: Internal) => params,
): Promise<unknown> {
  const { call } = PeerCalls.prototype
  let passed = 0
  jest.spyOn(PeerCalls.prototype, 'call').mockImplementation(function (
    this: PeerCalls,
    peer,
    method,
    params,
    timeoutMs,
  ) {
    if (method === 'resp') passed += 1
    return call.call(this, peer, method, method === 'resp' ? rewrite(params) : params, timeoutMs)
  })
  return withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const meeting = meetingNodeIn(cluster)
    const [third, origin] = [(meeting + 1) % 3, (meeting + 2) % 3]
    forwardAllAt(cluster, origin)
    const client = await RespClient.dial(cluster, origin)
    await body({ cluster, origin, meeting, third, client, passed: () => passed })
    expect(passed).toBeGreaterThan(0)
  })
}

/** @returns a function that returns the messages on the channel `news` so far. */
async function subscribe(cluster: SimulatedCluster, node: number) {
  const client = await RespClient.dial(cluster, node)
  await cluster.run(client.ask('SUBSCRIBE', 'news'))
  const messages: unknown[] = []
  const listen = async () => {
    for (let next = await client.next(); Array.isArray(next); next = await client.next()) {
      messages.push(next[2])
    }
  }
  void listen()
  return async () => {
    await cluster.advance(100)
    return messages
  }
}

async function dialMany(cluster: SimulatedCluster, node: number, count: number) {
  const clients: RespClient[] = []
  while (clients.length < count) clients.push(await RespClient.dial(cluster, node))
  return clients
}

afterEach(() => jest.restoreAllMocks())

describe('passing on: order', () => {
  test('a script that stays at its node is not overtaken by the next one', async () => {
    await withPassing(async ({ cluster, client }) => {
      const asked = [
        client.ask('EVAL', `redis.call('KEYS', 'page:*') return ${COUNT}`, 1, 'n'),
        client.ask('EVAL', `return ${COUNT}`, 1, 'n'),
      ]
      expect(await cluster.run(Promise.all(asked))).toEqual([1, 2])
    })
  })

  test('the link breaks while a command waits at the other node: it never follows the next one', async () => {
    await withPassing(async ({ cluster, origin, meeting, client, passed }) => {
      const { transactions } = partsOf(cluster, meeting)
      const { run } = Object.getPrototypeOf(transactions)
      jest.spyOn(transactions, 'run').mockImplementationOnce(async (...given) => {
        await cluster.simulation.sleep(1_000)
        return run.apply(transactions, given)
      })
      const asked = [client.ask('RPUSH', 'list', 'first'), client.ask('RPUSH', 'list', 'second')]
      await cluster.advance(50)
      expect(passed()).toBe(1)
      cluster.simulation.resetConnections(cluster.machine(meeting), cluster.machine(origin))
      const [first] = await cluster.run(Promise.all(asked))
      expect(errorText(first!)).toMatch(/may have been applied$/)
      await cluster.advance(2_000)
      expect(await cluster.run(client.ask('LRANGE', 'list', 0, -1))).toEqual(['first', 'second'])
    })
  })

  test('SCRIPT FLUSH before EVALSHA is passed on: the script still runs', async () => {
    await withPassing(async ({ cluster, origin, client }) => {
      const other = await RespClient.dial(cluster, origin)
      const sha1 = String(await cluster.run(client.ask('SCRIPT', 'LOAD', `return ${COUNT}`)))
      // One write, so that all requests have arrived when the first is answered.
      client.write(Buffer.concat(Array(8).fill(encodeRequest(['EVALSHA', sha1, 1, 'n']))))
      const asked = Array.from({ length: 8 }, () => client.next())
      await cluster.run(asked[0]!.then(() => other.ask('SCRIPT', 'FLUSH')))
      expect(await cluster.run(Promise.all(asked))).toEqual([1, 2, 3, 4, 5, 6, 7, 8])
    })
  })
})

describe('passing on: large answers', () => {
  deepTest(
    '80 answers of 900 KB at the same time: all arrive, and each script counts once',
    async () => {
      await withPassing(async ({ cluster, origin, client }) => {
        const clients = await dialMany(cluster, origin, 80)
        const asked = clients.map((each) => each.ask('EVAL', PADDED, 1, 'n', 900))
        const sizes = (await cluster.run(Promise.all(asked))).map((each) => String(each).length)
        expect(new Set(sizes)).toEqual(new Set([900_000]))
        expect(await cluster.run(client.ask('GET', 'n'))).toBe('80')
      })
    },
  )

  test('commands still run after their time is up: later answers are not declined', async () => {
    await withPassing(async ({ cluster, origin, meeting, client }) => {
      const { transactions } = partsOf(cluster, meeting)
      const { run } = Object.getPrototypeOf(transactions)
      const late = jest.spyOn(transactions, 'run').mockImplementation(async (...given) => {
        run.apply(transactions, given).catch(() => {})
        throw new CassioError('CASSIO_TIMEOUT', 'late')
      })
      const padded = () => cluster.run(client.ask('EVAL', PADDED, 1, 'n', 900))
      for (let i = 0; i < 10; i += 1) await padded()
      late.mockRestore()
      await cluster.advance(100)
      const here = jest.spyOn(partsOf(cluster, origin).transactions.commits, 'commit')
      expect(String(await padded())).toHaveLength(900_000)
      expect(here).not.toHaveBeenCalled()
    })
  })

  test('an answer of 20 MB: it arrives, and the link stays', async () => {
    await withPassing(async ({ cluster, client }) => {
      const lost = jest.spyOn(PeerCalls.prototype, 'onPeerLost')
      const twice = `${COUNT} local half = string.rep(string.rep('x', 1000), 10000) return {half, half}`
      const answer = (await cluster.run(client.ask('EVAL', twice, 1, 'n'))) as string[]
      expect(answer.map(({ length }) => length)).toEqual([10_000_000, 10_000_000])
      expect(await cluster.run(client.ask('GET', 'n'))).toBe('1')
      expect(lost).not.toHaveBeenCalled()
    })
  })
})

describe('passing on: messages', () => {
  test("PUBLISH in a script: counts the subscribers of the client's node, and arrives once", async () => {
    await withPassing(async ({ cluster, origin, meeting, client }) => {
      const inboxes = [await subscribe(cluster, origin), await subscribe(cluster, origin)]
      inboxes.push(await subscribe(cluster, meeting))
      const hidden = PUBLISHING.replace("'PUBLISH'", "'PUB' .. 'LISH'")
      expect(await cluster.run(client.ask('EVAL', PUBLISHING, 1, 'n'))).toEqual([1, 2])
      expect(await cluster.run(client.ask('EVAL', hidden, 1, 'n'))).toEqual([2, 2])
      for (const inbox of inboxes) expect(await inbox()).toEqual(['1', '2'])
    })
  })

  test('a script fails after PUBLISH, alone or within EXEC: nothing is sent', async () => {
    await withPassing(async ({ cluster, meeting, third, client }) => {
      const inbox = await subscribe(cluster, third)
      const failing = ['EVAL', "redis.call('PUBLISH', 'news', 'x') error('no')", 1, 'n']
      for (const each of [client, await RespClient.dial(cluster, meeting)]) {
        for (const words of [failing, ['MULTI'], failing, ['EXEC']]) {
          await cluster.run(each.ask(...words))
        }
      }
      expect(await inbox()).toEqual([])
    })
  })

  test('scripts of three nodes conflict: only committed runs publish', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const inbox = await subscribe(cluster, 1)
      const clients = []
      for (const node of [0, 1, 2, 1, 2]) clients.push(await RespClient.dial(cluster, node))
      const work = async (client: RespClient) => {
        for (let i = 0; i < 4; i += 1) await client.ask('EVAL', PUBLISHING, 1, 'n')
      }
      await cluster.run(Promise.all(clients.map(work)))
      const numbers = (await inbox()).map(Number).sort((a, b) => a - b)
      expect(numbers).toEqual(Array.from({ length: 20 }, (_, i) => i + 1))
    })
  })
})

describe("passing on: the client's node decides", () => {
  test('its limit for values holds, although the other node has a higher one', async () => {
    await withPassing(async ({ cluster, origin }) => {
      cluster.kill(origin)
      await cluster.run(cluster.restart(origin, { valueBytesMax: 2_048 }))
      await cluster.advance(2_000)
      forwardAllAt(cluster, origin)
      const client = await RespClient.dial(cluster, origin)
      const answer = await cluster.run(client.ask('APPEND', 'text', 'x'.repeat(3_000)))
      expect(errorText(answer)).toMatch(/CASSIO_VALUE_TOO_LARGE/)
    })
  })

  test('it counts the errors', async () => {
    await withPassing(async ({ cluster, client }) => {
      await cluster.run(client.ask('SET', 'text', 'x'))
      expect(errorText(await cluster.run(client.ask('LPUSH', 'text', 'x')))).toMatch(/^WRONGTYPE/)
      expect(await cluster.run(client.ask('INFO', 'errorstats'))).toMatch(/WRONGTYPE:count=1/)
    })
  })

  test('the other node does not know a command: it runs here', async () => {
    const unknown = (params: Internal) => ({ ...params, commands: [[Buffer.from('future')]] })
    const body = async ({ cluster, client }: Scene) => {
      expect(await cluster.run(client.ask('INCR', 'n'))).toBe(1)
      expect(await cluster.run(client.ask('EVAL', `return ${COUNT}`, 1, 'n'))).toBe(2)
    }
    await withPassing(body, unknown)
  })

  test('XREADGROUP has waited: it gets at most 1,000 entries, and the error of a wait', async () => {
    await withPassing(async ({ cluster, meeting, client }) => {
      const source = await RespClient.dial(cluster, meeting)
      const read = () =>
        client.ask('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 's', '>')
      await cluster.run(source.ask('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM'))
      const first = read()
      await cluster.advance(100)
      const fill = "for i = 1, 1001 do redis.call('XADD', KEYS[1], '*', 'i', i) end"
      await cluster.run(source.ask('EVAL', fill, 1, 's'))
      expect(((await cluster.run(first)) as Internal)[0][1]).toHaveLength(1_000)
      await cluster.run(read())
      const last = read()
      await cluster.advance(100)
      await cluster.run(source.ask('DEL', 's'))
      expect(errorText(await cluster.run(last))).toMatch(/^UNBLOCKED/)
    })
  })
})
