import { Simulation } from '@cassiopeia/env'
import { cellBytes, MessageType, writeCell } from '@cassiopeia/protocol'
import { RespClient } from '../../../../../redis/test/resp-client'
import { LoopTime } from '../../../../src/base/transport/loop-time'
import type { PeerLink } from '../../../../src/base/transport/peer-link'
import type { ClusterView } from '../../../../src/cluster/topology/cluster-view'
import {
  STEP_MS_MIN,
  StepKind,
  stepWith,
  TAKEN,
} from '../../../../src/replication/paxos/steps/step'
import { answerBytes, writeAnswer } from '../../../../src/replication/paxos/steps/step-format'
import { StepSender } from '../../../../src/replication/paxos/steps/step-sender'
import { connectClient, withCluster } from '../../../node/support'
import { interceptSteps } from './steps'

afterEach(() => jest.restoreAllMocks())

/** A sender with one other node, whose link has this much space. */
function senderWith(spaceBytes: number) {
  const simulation = new Simulation({ seed: 1, epochMs: 0 })
  const { timers, clock } = simulation.process('node').ports
  let id = 0
  const calls = { newId: () => (id += 1), call: jest.fn() }
  const unused = { own: { send() {} }, ownPast: { past: jest.fn() } }
  const sender = new StepSender({ ...unused, calls, timers, time: new LoopTime(clock) })
  const link = { begin: jest.fn(() => 0), writer: { buffer: Buffer.alloc(2 * spaceBytes) } }
  const peer = {
    ...{ name: 'peer', open: true, isUsable: true, link, ask() {}, deadlineFor: Number },
    hasBudgetFor: (bytes: number) => bytes <= spaceBytes,
  } as unknown as PeerLink
  const view = { peers: [peer], ownIndex: 1, addressOf: String }
  const ends: string[] = []
  const sink = {
    onAnswer: (token: number) => void ends.push(`${token} taken`),
    onFailed: (token: number, { code }: { code: string }) => void ends.push(`${token} ${code}`),
  }
  const accept = (token: number, valueBytes = 1) => {
    const cell = Buffer.alloc(cellBytes(1, valueBytes))
    writeCell(cell, 0, Buffer.from('k'), Buffer.alloc(valueBytes), 0, 0)
    const step = stepWith(StepKind.accept, { epoch: 1, partition: 0 }, cell)
    sender.acceptorAt(view as unknown as ClusterView, 0).send(step, sink, token)
  }
  const answer = (answered: number, from = peer, cut = 0) => {
    const bytes = Buffer.alloc(answerBytes(TAKEN))
    writeAnswer(bytes, 0, answered, TAKEN)
    sender.onMessage(from, MessageType.STEP_ACK, bytes, 0, bytes.length - cut)
  }
  return { simulation, sender, peer, link, accept, answer, ends }
}

test('steps: the link is nearly full: only cells that leave space for writes are sent', () => {
  const { accept, link, ends } = senderWith(1_500_000)
  accept(1, 700_000)
  accept(2, 1_000_000)
  expect([ends, link.begin.mock.calls.length]).toEqual([['2 CASSIO_OVERLOADED'], 1])
})

test('steps: answered, damaged, late, lost or closed: each ends once', async () => {
  const { simulation, sender, peer, accept, answer, ends } = senderWith(1_000)
  for (const token of [1, 2, 3]) accept(token)
  answer(3, { name: 'another node' } as PeerLink)
  for (const id of [1, 1]) answer(id)
  answer(2, peer, 1)
  await simulation.run(() => simulation.sleep(STEP_MS_MIN + 1))
  accept(4)
  sender.onPeerLost(peer)
  accept(5)
  sender.close()
  accept(6)
  for (const id of [2, 3, 4, 5]) answer(id)
  expect(ends).toEqual([
    ...['1 taken', '2 CASSIO_PROTOCOL', '3 CASSIO_TIMEOUT'],
    ...['4 CASSIO_CONNECTION', '5 CASSIO_CLOSED', '6 CASSIO_CLOSED'],
  ])
})

test('steps: one key waits on all replicas: the others of its turn do not wait', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const keys = ['a', 'stuck', 'b']
    const clients = await Promise.all(keys.map(() => RespClient.dial(cluster)))
    let release = () => {}
    const held = new Promise<void>((resolve) => (release = resolve))
    interceptSteps(['prepare'], ({ key }, serve) =>
      `${key}` === 'stuck' ? held.then(serve) : serve(),
    )
    const [a, stuck, b] = keys.map((key, i) => clients[i]!.ask('INCR', key))
    expect(await cluster.run(Promise.all([a, b]))).toEqual([1, 1])
    release()
    expect(await cluster.run(stuck!)).toBe(1)
  })
})

test('steps: large cells: the rounds succeed', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const [client, redis] = [await connectClient(cluster), await RespClient.dial(cluster)]
    const keys = ['a', 'b', 'c', 'd']
    for (const key of keys) await cluster.run(client.set(key, 'x'.repeat(20_000)))
    const beganMs = cluster.simulation.nowMs
    for (const length of [20_001, 20_002]) {
      const appended = keys.map((key) => redis.ask('APPEND', key, 'y'))
      expect(await cluster.run(Promise.all(appended))).toEqual(keys.map(() => length))
    }
    expect(cluster.simulation.nowMs - beganMs).toBeLessThan(100)
    await cluster.run(client.disconnect())
  })
})
