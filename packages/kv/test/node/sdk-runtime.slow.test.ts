/** @jest-sandbox */
import { AsyncLocalStorage } from 'node:async_hooks'
import { CassioClient, type Transaction } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { connectClient, failure, withCluster } from './support'

const never = () => new Promise<never>(() => {})

function withClient(body: (client: CassioClient, cluster: SimulatedCluster) => Promise<void>) {
  return withCluster({ nodes: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(() => body(client, cluster))
  })
}

test('a transaction in a keyspace waits for connect: disconnect finishes it', () =>
  withClient(async (client, cluster) => {
    await client.keyspaces.create('shop')
    const { contactPoints } = cluster
    const brief = new CassioClient({ contactPoints, ports: cluster.clientPorts('brief') })
    const write = () => brief.keyspace('shop').transaction((t) => t.set('k', 1))
    await Promise.all([brief.connect(), write(), brief.disconnect()])
    expect(await client.keyspace('shop').get('k')).toBe(1)
  }))

test('a transaction is too large for a frame: it is refused, and other commits go on', () =>
  withClient(async (client) => {
    const large = client.transaction((t) => {
      for (let n = 0; n < 80; n++) t.del(`${n}`.padEnd(60_000))
    })
    await Promise.all([
      expect(large).rejects.toMatchObject({ code: 'CASSIO_VALUE_TOO_LARGE', applied: 'none' }),
      client.transaction((t) => t.set('small', 1)),
    ])
  }))

describe('async context', () => {
  const request = new AsyncLocalStorage<string>()
  afterAll(() => request.disable())

  test('updates and transactions of one key: each function sees its own caller', () =>
    withClient(async (client) => {
      const forAll = (work: () => Promise<unknown>) =>
        Promise.all(['a', 'b', 'c'].map((user) => request.run(user, work)))
      const append = (users: unknown[] = []) => [...users, request.getStore()]
      await forAll(() => client.update<unknown[]>('x', append))
      await forAll(() => client.transaction(async (t) => t.set('y', append(await t.get('y')))))
      for (const key of ['x', 'y']) {
        expect((await client.get<string[]>(key))!.sort()).toEqual(['a', 'b', 'c'])
      }
    }))

  test('listeners, credentials and progress: each sees the context that gave it', () =>
    withClient(async (_, cluster) => {
      const seen = new Set<string>()
      const note = (what: string) => () => void seen.add(`${what}: ${request.getStore()}`)
      const tls = () => note('tls')() ?? Promise.reject(new Error('no certificate'))
      const options = { contactPoints: cluster.contactPoints, ports: cluster.clientPorts('other') }
      const failing = request.run('a', () => new CassioClient({ ...options, tls }))
      await request.run('connect', () => failure(failing.connect()))
      const client = new CassioClient(options)
      request.run('b', () => client.on('nodeConnected', note('listener')))
      await request.run('connect', () => client.connect())
      await request.run('c', () => client.deletePrefix('p', { onProgress: note('progress') }))
      expect([...seen].sort()).toEqual(['listener: b', 'progress: c', 'tls: a'])
    }))
})

describe('time', () => {
  async function withRealNode(body: (options: { contactPoints: string[] }) => Promise<void>) {
    const cluster = await startCluster({ nodes: 1, node: { partitionBits: 10 } })
    try {
      await body({ contactPoints: [...cluster.contactPoints] })
    } finally {
      jest.useRealTimers()
      await cluster.close()
    }
  }

  test.each(['before', 'after'])('fake timers %s connecting: calls work and time out', (when) =>
    withRealNode(async (options) => {
      if (when === 'before') jest.useFakeTimers({ now: 0 })
      const client = new CassioClient(options)
      await client.connect()
      if (when === 'after') jest.useFakeTimers({ now: 0 })
      const written = client.set('a', 1)
      jest.advanceTimersByTime(3_600_000)
      await written
      const error = await failure(client.update('a', never, { timeoutMs: 20 }))
      expect(error.code).toBe('CASSIO_TIMEOUT')
      const sum = client.increment('a')
      jest.useRealTimers()
      expect(await sum).toBe(2)
      await client.disconnect()
    }),
  )

  test('fake timers before the SDK is loaded: calls work', () =>
    withRealNode(async (options) => {
      jest.useFakeTimers({ now: 0 })
      jest.resetModules()
      const loaded = require('@cassiopeia/client') as typeof import('@cassiopeia/client')
      const client = new loaded.CassioClient(options)
      await client.connect()
      expect(await client.increment('a')).toBe(1)
      await client.disconnect()
    }))

  test('a blocked event loop: the next call of that turn has its own time', () =>
    withClient(async (_, cluster) => {
      const ports = cluster.clientPorts('blocked')
      let blockedMs = 0
      const clock = {
        monotonicMs: () => ports.clock.monotonicMs() + blockedMs,
        wallMs: () => ports.clock.wallMs() + blockedMs,
      }
      const { contactPoints } = cluster
      const client = new CassioClient({ contactPoints, ports: { ...ports, clock } })
      await client.connect()
      await client.set('a', 1)
      const first = client.get('other')
      blockedMs = 2_500
      await client.set('a', 2, { timeoutMs: 2_000 })
      await first
    }))
})

describe('functions that misbehave', () => {
  const pay = (t: Transaction) => async (key: string) => t.set(key, (await t.get<number>(key))! + 5)

  test('a transaction changes keys in forEach(async): it fails, and changes nothing', () =>
    withClient(async (client) => {
      await client.setMany(Object.entries({ payer: 10, x: 0, y: 0 }))
      const torn = client.transaction((t) => {
        t.set('payer', 0)
        void ['x', 'y'].map(pay(t))
      })
      expect(await failure(torn)).toMatchObject({ code: 'CASSIO_INVALID', applied: 'none' })
      expect(await client.getMany(['payer', 'x', 'y'])).toEqual([10, 0, 0])
    }))

  test('a transaction ignores a read: it commits, and a later change throws', () =>
    withClient(async (client) => {
      const kept = await client.transaction((t) => {
        void t.get('unused')
        t.set('a', 1)
        return t
      })
      expect(() => kept.del('a')).toThrow("after the transaction's function had returned")
      expect(await client.get('a')).toBe(1)
    }))

  test('a transaction transfers from an account to itself: the balance stays', () =>
    withClient(async (client) => {
      await client.set('ann', { balance: 100 })
      await client.transaction(async (t) => {
        const from = (await t.get<{ balance: number }>('ann'))!
        const to = (await t.get<{ balance: number }>('ann'))!
        from.balance -= 10
        to.balance += 10
        t.set('ann', from)
        t.set('ann', to)
      })
      expect(await client.get('ann')).toEqual({ balance: 100 })
    }))

  test('a transaction hangs: it ends at its timeout or signal, and frees its keys', () =>
    withClient(async (client) => {
      const hang = (t: Transaction) => {
        t.set('a', 1)
        return never()
      }
      const aborter = new AbortController()
      const aborted = failure(client.transaction(hang, { signal: aborter.signal }))
      const late = await failure(client.transaction(hang, { timeoutMs: 100 }))
      aborter.abort()
      expect(late).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'none' })
      expect(await aborted).toMatchObject({ code: 'CASSIO_ABORTED', applied: 'none' })
      expect(await client.increment('a')).toBe(1)
    }))

  test('an update hangs when it is repeated alone: the other updates of its key go on', () =>
    withClient(async (client) => {
      let calls = 0
      const hung = client.update('a', () => (++calls === 1 ? 1 : never()), { timeoutMs: 1_000 })
      const tooLarge = client.update('a', () => Buffer.alloc(2 * 1024 * 1024))
      const [late, refused] = await Promise.all([failure(hung), failure(tooLarge)])
      expect([calls, late.code]).toEqual([2, 'CASSIO_TIMEOUT'])
      expect(refused.code).toBe('CASSIO_VALUE_TOO_LARGE')
      expect(await client.update('a', () => 3)).toBe(3)
    }))
})
