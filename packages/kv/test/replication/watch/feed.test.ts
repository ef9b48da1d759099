import { Simulation } from '@cassiopeia/env'
import { ChangeMark } from '@cassiopeia/protocol'
import type { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { Feed, type FeedPorts } from '../../../src/replication/watch/feed'
import type { WatchBatch, Watcher } from '../../../src/replication/watch/watcher'
import { cellOf } from '../../node/wire-client'

/** A cluster of one node, which holds everything. */
const row = { holders: [0], targets: [0], factor: 1, quorums: [] }
const view = {
  map: {
    seats: ['a'],
    members: [{ id: 'a' }],
    removed: [],
    epoch: 1,
    versions: new Uint32Array(16).fill(1),
  },
  everyone: [0],
  memberAt: () => ({ id: 'a' }),
  seatOf: () => 0,
  rowOf: () => row,
  rowsOfBlock: () => [row],
  table: { partitionBits: 4 },
} as unknown as ClusterView

const IDS = ['a', 'b', 'c']
const rowOfThree = { holders: [0, 1, 2], targets: [0, 1, 2], factor: 3, quorums: [] }
const viewOfThree = {
  ...view,
  map: { ...view.map, seats: IDS, members: IDS.map((id) => ({ id })) },
  everyone: [0, 1, 2],
  memberAt: (seat: number) => ({ id: IDS[seat] }),
  seatOf: (id: string) => IDS.indexOf(id),
  rowOf: () => rowOfThree,
  rowsOfBlock: () => [rowOfThree],
} as unknown as ClusterView

const NO_COLLECTIONS = { isTooLarge: () => false, assemble: async () => undefined }

describe('feed', () => {
  // Member c first answers at 5 s. A write to b and c before that is in neither of their journals.
  test.each([
    ['another has lost changes: a gap', true],
    ['the others have lost nothing: no gap', false],
  ])('feed: a member first answers late, and %s', async (_, isLost) => {
    const simulation = new Simulation({ seed: 'late' })
    const { clock, timers } = simulation.process('node').ports
    const startMs = clock.monotonicMs()
    let isCutOff = isLost
    const ports: FeedPorts = {
      timers,
      view: () => viewOfThree,
      nowMs: () => clock.monotonicMs(),
      stampTimeMs: () => 0,
      ask: async (seat) => {
        await new Promise<void>((resolve) => timers.after(100, resolve))
        const ms = clock.monotonicMs() - startMs
        const isSilent = [false, ms > 1_000 && ms < 7_000, ms < 5_000][seat]
        if (isSilent) throw new Error('no answer')
        const none = Buffer.alloc(0)
        const answer = { next: { journal: 'j', number: 0 }, cells: none, marks: none }
        if (seat !== 1 || ms < 7_000 || !isCutOff) return answer
        isCutOff = false
        return { ...answer, isCutOff: true }
      },
      read: () => new Promise(() => {}),
      ...NO_COLLECTIONS,
      repair: () => new Promise(() => {}),
    }
    const feed = new Feed({ prefix: Buffer.alloc(0) }, undefined, ports, () => {})
    const events: unknown[] = []
    const watcher = { report: (batch: WatchBatch) => events.push(...batch.events), fail() {} }
    feed.watchers.add(watcher as unknown as Watcher)
    await simulation.run(feed.started)
    await simulation.advance(30_000)
    expect(events).toHaveLength(isLost ? 1 : 0)
    feed.close()
  })

  test('feed: values cannot be read for a long time: no more changes are requested meanwhile', async () => {
    const simulation = new Simulation({ seed: 'feed' })
    const { clock, timers } = simulation.process('node').ports
    let asked = 0
    const ports: FeedPorts = {
      timers,
      view: () => view,
      nowMs: () => clock.monotonicMs(),
      stampTimeMs: () => 0,
      ask: async () => {
        await new Promise<void>((resolve) => timers.after(10, resolve))
        asked += 1
        return {
          next: { journal: 'j', number: asked },
          cells: cellOf('k', 'x', `${asked}-0-0000000000000001`),
          marks: Buffer.from([ChangeMark.valueless]),
        }
      },
      read: () => new Promise(() => {}),
      ...NO_COLLECTIONS,
      repair: () => new Promise(() => {}),
    }
    const feed = new Feed({ prefix: Buffer.alloc(0) }, undefined, ports, () => {})
    await simulation.run(feed.started)
    await simulation.advance(5_000)
    expect(asked).toBe(1)
    feed.close()
  })

  test('feed: resumed while nothing changes: starts as soon as the members have answered', async () => {
    const simulation = new Simulation({ seed: 'quiet' })
    const { clock, timers } = simulation.process('node').ports
    const cursor = { journal: 'j', number: 7 }
    const ports: FeedPorts = {
      timers,
      view: () => view,
      nowMs: () => clock.monotonicMs(),
      stampTimeMs: () => 0,
      // Nothing has come since: who may wait is answered when time is up.
      ask: async (_seat, { waitMs }) => {
        await new Promise<void>((resolve) => timers.after(10 + waitMs, resolve))
        return { next: cursor, cells: Buffer.alloc(0), marks: Buffer.alloc(0) }
      },
      read: () => new Promise(() => {}),
      ...NO_COLLECTIONS,
      repair: () => new Promise(() => {}),
    }
    const from = { sinceMs: 0, nodes: new Map([['a', cursor]]) }
    const feed = new Feed({ prefix: Buffer.alloc(0) }, from, ports, () => {})
    await simulation.run(feed.started)
    expect(simulation.nowMs).toBeLessThan(100)
    feed.close()
  })
})
