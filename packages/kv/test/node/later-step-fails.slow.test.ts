/** Calls of several steps must not report `applied: 'none'` once a step has changed something. */
import { CassioClient } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { AtomicCalls } from '../../../client/src/atomic/atomic-calls'
import { ClientFileStore } from '../../../client/src/files/client-file-store'
import { RespClient } from '../../../redis/test/resp-client'
import { LeaseCalls } from '../../../server/src/services/leases/lease-calls'
import { createKeyspaces } from '../../../server/test/protocols/keyspace-support'
import { connect } from '../../../server/test/services/leases/support'
import { Authority } from '../../src/cluster/topology/authority'
import { SECRET } from '../cluster/access/support'
import { failure, withCluster } from './support'

const node = { partitionBits: 10 }
const one = (body: (cluster: SimulatedCluster) => Promise<void>) =>
  withCluster({ nodes: 1, seed: 1, node }, body)
const down = () => new CassioError('CASSIO_UNAVAILABLE', 'too few replicas are live')
afterEach(() => jest.restoreAllMocks())

/** Makes the node's atomic operations on one key fail, as if its replicas were down. */
function failKey(cluster: SimulatedCluster, name: string) {
  const serial = cluster.node(0).context.coordinator.shared.serial!
  const run = serial.run.bind(serial)
  return jest
    .spyOn(serial, 'run')
    .mockImplementation((key, ...rest) =>
      String(key) === name ? Promise.reject(down()) : run(key, ...rest),
    )
}

test('unknown outcome: a lease is released, and one key cannot be swept', () =>
  one(async (cluster) => {
    const client = await connect(cluster, 'web')
    const lease = await cluster.run(client.lease('web'))
    await cluster.run(
      lease.setMany([
        ['a', 1],
        ['b', 1],
      ]),
    )
    failKey(cluster, 'b')
    const error = await cluster.run(failure(lease.release()))
    expect(await cluster.run(client.get('a'))).toBeUndefined()
    expect(error.applied).toBe('unknown')
  }))

test('unknown outcome: a lease is taken slowly, and the second take fails', () =>
  one(async (cluster) => {
    const [old, next] = [await connect(cluster, 'old'), await connect(cluster, 'next')]
    const held = await cluster.run(old.lease('web', { ttlMs: 3_000 }))
    const { carryOut } = LeaseCalls.prototype
    let firstId: unknown
    jest.spyOn(LeaseCalls.prototype, 'carryOut').mockImplementation(async function (
      this: LeaseCalls,
      ...given
    ) {
      const { id } = given[0].params as { id: string }
      firstId ??= id
      if (id !== firstId) throw down()
      const answer = await carryOut.apply(this, given)
      await cluster.simulation.sleep(1_600)
      return answer
    })
    const error = await cluster.run(failure(next.lease('web', { ttlMs: 3_000 })))
    await cluster.advance(1_500)
    expect(String(held.signal.reason)).toMatch(/taken over/)
    expect([error.code, error.applied]).toEqual(['CASSIO_UNAVAILABLE', 'unknown'])
  }))

test("unknown outcome: a lease's setMany is half done, and its retry finds the lease taken over", () =>
  withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    const [old, next] = [await connect(cluster, 'old'), await connect(cluster, 'next')]
    const lease = await cluster.run(old.lease('web'))
    for (const index of [0, 1, 2]) {
      const serial = cluster.node(index).context.coordinator.shared.serial!
      const run = serial.run.bind(serial)
      jest.spyOn(serial, 'run').mockImplementation(async (key, ...rest) => {
        if (String(key) !== 'b') return run(key, ...rest)
        await next.lease('web')
        throw down()
      })
    }
    const error = await cluster.run(
      failure(
        lease.setMany([
          ['a', 1],
          ['b', 1],
        ]),
      ),
    )
    jest.restoreAllMocks()
    expect(await cluster.run(next.get('a'))).toBe(1)
    expect([error.code, error.applied]).toEqual(['CASSIO_FENCED', 'unknown'])
  }))

test("unknown outcome: one write of a lease's setMany is refused, and the other postponed", () =>
  one(async (cluster) => {
    const client = await connect(cluster, 'web')
    const lease = await cluster.run(client.lease('web', { retake: true }))
    const spy = failKey(cluster, 'b')
    const entries = [
      ['a', Buffer.alloc(1_100_000)],
      ['b', 1],
    ] as const
    const error = await cluster.run(failure(lease.setMany(entries)))
    spy.mockRestore()
    await cluster.advance(5_000)
    expect(await cluster.run(client.get('b'))).toBe(1)
    expect([error.code, error.applied]).toEqual(['CASSIO_VALUE_TOO_LARGE', 'unknown'])
  }))

test('unknown outcome: FLUSHALL fails in the second keyspace', () =>
  one(async (cluster) => {
    await createKeyspaces(cluster, 'shop')
    const redis = await RespClient.dial(cluster)
    await cluster.run(redis.ask('SET', 'a', '1'))
    const { context } = cluster.node(0)
    const call = context.call.bind(context)
    jest
      .spyOn(context, 'call')
      .mockImplementation((method, params, ...rest) =>
        method === 'scan' && (params as { prefix?: Buffer }).prefix
          ? Promise.reject(down())
          : call(method, params, ...rest),
      )
    const reply = await cluster.run(redis.ask('FLUSHALL').catch((error) => error))
    expect(await cluster.run(redis.ask('EXISTS', 'a'))).toBe(0)
    expect(String((reply as Error).message ?? reply)).toMatch(
      /1 keys were deleted.*may have been applied/,
    )
  }))

test("unknown outcome: the answer to a lock's release is lost, and the look-up fails", () =>
  one(async (cluster) => {
    const [client, other] = [await connect(cluster, 'a'), await connect(cluster, 'b')]
    const held = await cluster.run(client.coordination.lock('l'))
    const { run } = AtomicCalls.prototype
    jest.spyOn(AtomicCalls.prototype, 'run').mockImplementationOnce(async function (
      this: AtomicCalls,
      ...given
    ) {
      await run.apply(this, given)
      throw new CassioError('CASSIO_TIMEOUT', 'lost', { applied: 'unknown', operation: 'x' })
    })
    jest.spyOn(AtomicCalls.prototype, 'outcome').mockRejectedValue(down())
    const error = await cluster.run(failure(held.release()))
    await cluster.run(other.coordination.lock('l', { waitMs: 100 }))
    expect(error.applied).toBe('unknown')
  }))

test('unknown outcome: an upload is aborted while the answer to its commit is lost', () =>
  one(async (cluster) => {
    const client = await connect(cluster, 'a')
    const controller = new AbortController()
    const { change } = ClientFileStore.prototype
    jest.spyOn(ClientFileStore.prototype, 'change').mockImplementationOnce(async function (
      this: ClientFileStore,
      ...given
    ) {
      await change.apply(this, given)
      controller.abort()
      throw new CassioError('CASSIO_TIMEOUT', 'lost', { applied: 'unknown' })
    })
    const error = await cluster.run(failure(client.files.put('x', { signal: controller.signal })))
    expect((await cluster.run(client.files.put('x'))).references).toBe(2)
    expect([error.code, error.applied]).toEqual(['CASSIO_ABORTED', 'unknown'])
  }))

test('unknown outcome: the leader stops while a change of keyspaces is in its log', () =>
  withCluster({ nodes: 3, seed: 1, node: { ...node, secret: SECRET } }, async (cluster) => {
    await cluster.advance(5_000)
    const spy = jest.spyOn(Authority.prototype, 'propose')
    await createKeyspaces(cluster, 'first')
    const { nodeId } = spy.mock.contexts[0] as unknown as { nodeId: string }
    const leader = [0, 1, 2].find((i) => {
      const { view } = cluster.node(i).context
      return view.map.seats[view.ownIndex] === nodeId
    })!
    const others = [0, 1, 2].filter((i) => i !== leader)
    const ports = cluster.clientPorts('admin')
    cluster.partition([['admin'], others])
    const contactPoints = [cluster.contactPoints[leader]!]
    const client = new CassioClient({ contactPoints, ports, secret: SECRET })
    await cluster.run(client.connect())
    await cluster.advance(5_000)
    for (const i of others) cluster.pause(i)
    const failed = failure(client.keyspaces.create('shop'))
    await cluster.advance(50)
    await cluster.run(cluster.node(leader).close())
    const error = await cluster.run(failed)
    for (const i of others) cluster.resume(i)
    await cluster.advance(15_000)
    expect(cluster.node(others[0]!).context.view.map.keyspaces!.map(({ name }) => name)).toContain(
      'shop',
    )
    expect(`${error.applied} ${error.code} ${error.message}`).toMatch(/^unknown/)
  }))

test('unknown outcome: a drain of workers times out after it has asked one', () =>
  one(async (cluster) => {
    const workers = (await connect(cluster, 'a')).coordination.workers('cooks')
    const cook = await cluster.run(workers.join('host-1'))
    const error = await cluster.run(failure(workers.drain({ waitMs: 500 })))
    await cluster.run(cook.asked)
    expect([error.code, error.applied]).toEqual(['CASSIO_TIMEOUT', 'unknown'])
  }))
