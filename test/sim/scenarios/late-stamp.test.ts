import { CassioClient } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { WriteCoordinator } from '../../../packages/kv/src/replication/coordinator/write-coordinator'
import { byTier } from '../../tiers'

/** Node 0's clock is behind by this much, so that other nodes' versions stand above what it stamps. */
const BEHIND_MS = 2_500
/** It is stopped for longer: what it stamps when it goes on would stand above all of them. */
const LATE_MS = 3_000

async function clientOf(cluster: SimulatedCluster, name: string, node: number) {
  const ports = cluster.clientPorts(name)
  for (let other = 0; other < 3; other += 1) {
    if (other !== node) cluster.simulation.cut(name, `node-${other}`)
  }
  const contactPoints = [cluster.contactPoints[node]!]
  const client = new CassioClient({ contactPoints, ports })
  await cluster.run(client.connect())
  return client
}

/** Starts a cluster in which node 0 lacks a version of the key that is above its own stamps. */
async function startWithNewerVersion(peers = [1]) {
  // The log is written by another thread, so that there is a time between asking and having.
  // And nothing may bring node 0 the first version meanwhile, or its clock would rise above that.
  const quiet = { inlineWriteBytesMax: 0, hintBytesMax: 0, antiEntropy: false }
  // It could stamp at once when it goes on, without waiting for the disk.
  const node = { ...quiet, reserveAheadMs: 5_000 }
  const cluster = await startCluster({ simulated: true, nodes: 3, seed: 'late-stamp', node })
  cluster.skewClock(0, -BEHIND_MS)
  // A node whose clock has jumped stamps only once it has heard of the others' clocks.
  await cluster.advance(10_000)
  const ours = await clientOf(cluster, 'ours', 0)
  const theirs = await clientOf(cluster, 'theirs', 1)
  const { simulation } = cluster

  // Node 0 does not get the first version, so it will have to stamp again.
  simulation.cut('node-0', 'node-1')
  simulation.cut('node-0', 'node-2')
  await cluster.run(theirs.set('key', 'first', { timeoutMs: 200 }))
  // Until the write is too old for it.
  await cluster.advance(1_300)
  for (const peer of peers) simulation.heal('node-0', `node-${peer}`)
  await cluster.advance(700)
  return { cluster, simulation, ours, theirs }
}

/** @returns undefined when the write was over before the pause. */
async function readAfterPause(pauseAfterMs: number): Promise<unknown> {
  const { cluster, simulation, ours, theirs } = await startWithNewerVersion()
  cluster.machine(0).disk.faults.slowFactor = 20
  const late = ours.set('key', 'late', { timeoutMs: 100 }).catch((error: Error) => error)
  await cluster.advance(pauseAfterMs)
  cluster.pause(0)
  const outcome = await cluster.run(late)
  if (!(outcome instanceof Error)) {
    cluster.resume(0)
    await cluster.run(Promise.all([ours.disconnect(), theirs.disconnect()]))
    await cluster.close()
    return undefined
  }
  expect(outcome).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })

  await cluster.run(theirs.set('key', 'second'))
  await cluster.advance(LATE_MS)
  cluster.resume(0)
  // The other replicas refuse a write after its deadline, so only node 0 would have it.
  simulation.heal('node-0', 'node-2')
  await cluster.advance(3_000)
  const read = await cluster.run(theirs.get('key', { consistency: 'ALL' }))
  await cluster.run(Promise.all([ours.disconnect(), theirs.disconnect()]))
  await cluster.close()
  return read
}

/**
 * A coordinator is stopped between a peer's answer, which tells of a newer version, and its own disk's.
 * When it goes on, the write's time has long been up, and whoever asked may have sent it elsewhere.
 * Stamped again now, it would beat everything written meanwhile.
 */
test('scenario: a coordinator paused during a write does not stamp it after its deadline', async () => {
  // Only for a few of these milliseconds is the node where it hurts: all that the write lasts.
  let paused = 0
  for (let pauseAfterMs = 1; pauseAfterMs <= 40; pauseAfterMs += byTier(3, 1)) {
    const read = await readAfterPause(pauseAfterMs)
    if (read === undefined) continue
    paused += 1
    expect([pauseAfterMs, read]).toEqual([pauseAfterMs, 'second'])
  }
  expect(paused).toBeGreaterThan(byTier(2, 8))
})

afterEach(() => jest.restoreAllMocks())

// After the pauses above, the deadline's timer may end the write before the last answer. Here the
// answer that makes the cell void is held back, and delivered before any timer fires.
test('scenario: a paused coordinator gets the deciding answer before its timers: no late stamp', async () => {
  const { cluster, ours, theirs } = await startWithNewerVersion([1, 2])
  const { counters, transport } = cluster.node(0).context
  // After a stamp check, the write would meet no newer version.
  const writes = WriteCoordinator.prototype as unknown as Record<string, () => void>
  jest.spyOn(writes, 'checkAndSend').mockImplementation(writes.stampAndSend)
  let deliver = () => {}
  const onAck = jest.spyOn(WriteCoordinator.prototype, 'onAck')
  onAck.mockImplementationOnce(function (this: WriteCoordinator, write, member, buffer, from, to) {
    const answer = Buffer.from(buffer.subarray(from, to))
    deliver = () => this.onAck(write, member, answer, 0, answer.length)
  })
  const late = ours.set('key', 'late', { timeoutMs: 100 }).catch((error: Error) => error)
  await cluster.advance(50)
  cluster.pause(0)
  expect(onAck).toHaveBeenCalledTimes(2)
  expect(await cluster.run(late)).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })

  await cluster.run(theirs.set('key', 'second'))
  await cluster.advance(LATE_MS)
  const { restamps } = counters
  cluster.resume(0)
  transport.time.refresh()
  deliver()
  // The write has come as far as the decision about a second stamp.
  expect(counters.restamps).toBe(restamps + 1)

  await cluster.advance(3_000)
  expect(await cluster.run(theirs.get('key', { consistency: 'ALL' }))).toBe('second')
  await cluster.run(Promise.all([ours.disconnect(), theirs.disconnect()]))
  await cluster.close()
})
