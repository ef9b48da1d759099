import { partitionOfKey } from '@cassiopeia/placement'
import { CassioError, type ErrorCode, ValueKind } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { RespClient } from '../../../../redis/test/resp-client'
import { LeaseCalls } from '../../../../server/src/services/leases/lease-calls'
import { PeerCalls } from '../../../src/base/transport/peer-calls'
import { answerSerial } from '../../../src/services/keys/serial-call'
import { failure, withCluster } from '../../node/support'
import { meetingNodeIn, partsOf } from '../transactions/internals'
import { withScene } from './home/home-scene'

/** What becomes of one forwarded attempt: the caller gets this error instead of an answer. */
interface Fate {
  readonly isDone: boolean
  readonly code: ErrorCode
  readonly message?: string
}

const lost = (code: ErrorCode, message = 'no answer'): Fate => ({ isDone: true, code, message })
const refused = (code: ErrorCode): Fate => ({ isDone: false, code })
const THREE = { nodes: 3, seed: 1, node: { partitionBits: 10 } }

/** Gives the next calls of a method their fates. Later calls are answered as usual. */
function schedule(method: string, fates: readonly Fate[]) {
  const left = [...fates]
  const { call } = PeerCalls.prototype
  const spy = jest.spyOn(PeerCalls.prototype, 'call')
  spy.mockImplementation(async function (this: PeerCalls, ...args) {
    const fate = args[1] === method ? left.shift() : undefined
    if (fate === undefined) return call.apply(this, args)
    if (fate.isDone) await call.apply(this, args)
    throw new CassioError(fate.code, fate.message ?? 'refused')
  })
  return () => {
    spy.mockRestore()
    expect(left).toEqual([])
  }
}

/** Increments a key as the SDK does, through a node that is not the key's leader. */
function increment(cluster: SimulatedCluster, name: string) {
  const key = Buffer.from(name)
  const node = [0, 1, 2].find((each) => {
    const { view } = cluster.node(each).context
    return view.rowOf(partitionOfKey(key, view.table.partitionBits)).holders[0] !== view.ownIndex
  })!
  const { serial, time } = partsOf(cluster, node)
  const { keyspaces } = cluster.node(node).context.coordinator.shared
  const command = { do: 'increment', by: '1', kind: ValueKind.text }
  const options = { isFirst: true, deadlineMs: time.refresh() + 2_000, keyspaces }
  return answerSerial(serial, { key, command, token: serial.newToken() }, options as never)
}

afterEach(() => jest.restoreAllMocks())

test('forwarder: an atomic call meets faults: it counts once, and its error tells the truth', async () => {
  const cases: [Fate[], string, string | null][] = [
    // The leader had all of the attempt's time, and gets no second copy. The SDK repeats the call.
    [[lost('CASSIO_CONNECTION')], 'unknown', '1'],
    [[lost('CASSIO_TIMEOUT')], 'unknown', '1'],
    [[lost('CASSIO_CLOSED')], 'unknown', '1'],
    [[refused('CASSIO_UNAVAILABLE')], 'done', '1'],
    [[refused('CASSIO_OVERLOADED')], 'none', null],
    [[lost('CASSIO_PROTOCOL')], 'unknown', '1'],
    [[lost('CASSIO_INTERNAL')], 'unknown', '1'],
  ]
  await withCluster(THREE, async (cluster) => {
    const reader = await RespClient.dial(cluster, 0)
    const seen = []
    for (const [i, [fates]] of cases.entries()) {
      const end = schedule('serial', fates)
      const outcome = await cluster.run(increment(cluster, `key-${i}`)).then(
        () => 'done',
        (error: CassioError) => error.applied,
      )
      end()
      seen.push([fates, outcome, await cluster.run(reader.ask('GET', `key-${i}`))])
    }
    expect(seen).toEqual(cases)
  })
})

test('forwarder: a Redis command meets faults: it runs here only if it was not done', async () => {
  const cases: [Fate, boolean][] = [
    [refused('CASSIO_OVERLOADED'), true],
    [refused('CASSIO_INVALID'), true],
    [lost('CASSIO_CONNECTION'), false],
    [lost('CASSIO_TIMEOUT'), false],
    [lost('CASSIO_CLOSED'), false],
    [lost('CASSIO_PROTOCOL'), false],
    [lost('CASSIO_INTERNAL'), false],
  ]
  await withCluster(THREE, async (cluster) => {
    const origin = (meetingNodeIn(cluster) + 1) % 3
    partsOf(cluster, origin).serial.isContended = () => true
    const client = await RespClient.dial(cluster, origin)
    for (const [i, [fate, isAnswered]] of cases.entries()) {
      const end = schedule('resp', [fate])
      const reply = await cluster.run(client.ask('INCR', `key-${i}`))
      end()
      const count = await cluster.run(client.ask('GET', `key-${i}`))
      expect([fate, reply === 1, count]).toEqual([fate, isAnswered, '1'])
    }
  })
})

describe('forwarder: a write of a lease, from outside the home', () => {
  const PAIR = { datacenters: { east: 1, west: 1 } }

  test('the link is lost: the repeat waits until the home cannot begin the write', () =>
    withScene(async (scene, cluster) => {
      const lease = await cluster.run((await scene.sdk('west')).lease('a', { ttlMs: 30_000 }))
      const { time } = partsOf(cluster, cluster.nodesIn('west')[0]!)
      const { carryOut } = LeaseCalls.prototype
      const sentMs = time.refresh()
      const shares: number[] = []
      jest.spyOn(LeaseCalls.prototype, 'carryOut').mockImplementation(function (
        this: LeaseCalls,
        call,
        deadlineMs,
      ) {
        shares.push((time.refresh() - sentMs) / (deadlineMs - sentMs))
        return carryOut.call(this, call, deadlineMs)
      })
      const end = schedule('lease-at-home', [refused('CASSIO_CONNECTION')])
      await cluster.run(lease.set('key', 'value'))
      end()
      expect(shares[0]).toBeGreaterThan(0.5)
    }, PAIR))

  test('it is done, its answer is lost, and the repeat is refused: the outcome is unknown', () =>
    withScene(async (scene, cluster) => {
      const lease = await cluster.run((await scene.sdk('west')).lease('a', { ttlMs: 30_000 }))
      const { carryOut } = LeaseCalls.prototype
      jest
        .spyOn(LeaseCalls.prototype, 'carryOut')
        .mockImplementationOnce(carryOut)
        .mockRejectedValueOnce(new CassioError('CASSIO_FAILED', 'replicas refused'))
      const end = schedule('lease-at-home', [lost('CASSIO_TIMEOUT')])
      const error = await cluster.run(failure(lease.set('key', 'value')))
      end()
      expect(error).toMatchObject({ code: 'CASSIO_FAILED', applied: 'unknown' })
    }, PAIR))

  test('it is done, its answer is lost, and the lease is taken over: the outcome is unknown', () =>
    withScene(async (scene, cluster) => {
      const [west, east] = [await scene.sdk('west'), await scene.sdk('east')]
      const lease = await cluster.run(west.lease('a', { ttlMs: 30_000 }))
      const end = schedule('lease-at-home', [lost('CASSIO_TIMEOUT')])
      const failed = failure(lease.set('key', 'value'))
      await cluster.advance(250)
      expect(await cluster.run(east.get('key'))).toBe('value')
      await cluster.run(east.lease('a', { ttlMs: 30_000 }))
      expect(await cluster.run(failed)).toMatchObject({ code: 'CASSIO_FENCED', applied: 'unknown' })
      end()
    }, PAIR))
})

test.each(['CASSIO_CLOSED', 'CASSIO_PROTOCOL'] as const)(
  'members: the call to the leader of the voters ends with %s: the outcome is unknown',
  (code) =>
    withCluster(THREE, async (cluster) => {
      await cluster.advance(5_000)
      const servicesOf = (node: number) => insideOf(cluster.node(node))
      const node = [0, 1].find((each) => !servicesOf(each).membership.changes.authority.isLeader)!
      const end = schedule('members', [refused(code)])
      const deadlineMs = partsOf(cluster, node).time.refresh() + 2_000
      const asked = servicesOf(node).members.answer('members', { action: 'cancel' }, '', deadlineMs)
      expect(await cluster.run(failure(asked))).toMatchObject({ code, applied: 'unknown' })
      end()
    }).then(() => {}),
)
