import { KeyedRandom } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../../test/seed'
import type { PeerLink } from '../../../src/base/transport/peer-link'
import { LEADER } from '../../../src/cluster/members/leader-calls'
import type { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { REPAIR } from '../../../src/replication/repair/repair-calls'
import { WATCH_PEERS } from '../../../src/replication/watch/watch-calls'

const SEED = chooseSeed()
const LINK = { name: 'a:1', open: true }
const LATEST = LINK as unknown as PeerLink

const REPAIR_METHODS = [
  ...['begin', 'list', 'fetch', 'apply', 'prepare', 'commit', 'mark'],
  ...['promises', 'promise'],
]
const INTERFACES = [
  ['repair', REPAIR, REPAIR_METHODS],
  ['leader', LEADER, ['members', 'join', 'access', 'move-report', 'move-damage']],
  ['watch', WATCH_PEERS, ['poll']],
] as const

type Methods = Record<string, (call: unknown) => Promise<unknown>>

/** Fields that these calls and answers have, with anything in them. */
function drawFields(random: KeyedRandom): unknown {
  const values = [
    ...[null, undefined, -1, 0, 1.5, 7, 2 ** 60, 'text', true, {}],
    ...[Buffer.alloc(0), Buffer.alloc(16, 1), Buffer.alloc(64, 2), [], [1, 2], [2, 1], ['x']],
    ...[[Buffer.alloc(3)], [Buffer.alloc(0)], [null], [{ partition: 1, key: Buffer.from('k') }]],
  ]
  const names = [
    ...['key', 'ballot', 'known', 'cell', 'next', 'base', 'difference', 'above', 'fenceMs'],
    ...['cutoffMs', 'provenMs', 'judgedMs', 'leaves', 'afterKey', 'keys', 'cells', 'generation'],
    ...['promises', 'entries', 'until', 'looked', 'roots', 'damaged', 'applied', 'prepared'],
  ]
  if (random.chance(0.2)) return values[random.below(values.length)]
  const fields = Object.fromEntries(
    names.map((name) => [name, values[random.below(values.length)]]),
  )
  return { ...fields, epoch: 1, ...(random.chance(0.8) && { partitions: [1, 2], partition: 1 }) }
}

describe.each(INTERFACES)('calls between nodes: %s', (_, calls, names) => {
  test(`random requests: served unchanged, or refused (seed ${SEED})`, async () => {
    const random = new KeyedRandom(SEED, 'requests')
    const served: unknown[] = []
    const serve = async (call: unknown) => served.push(call)
    const own = Object.fromEntries(names.map((name) => [name, serve]))
    const asked: string[] = []
    const peer = calls.remote({ call: async (_peer, method) => asked.push(method) }, LATEST)
    for (const name of names) {
      const call = { epoch: 1, partition: 1, partitions: [1, 2] }
      await (peer as unknown as Methods)[name]!(call).catch(() => {})
      for (let round = 0; round < 300; round += 1) {
        const params = drawFields(random)
        try {
          await calls.serve(own as never, (partition) => partition < 5, asked.at(-1)!, params)
          expect(served.at(-1)).toBe(params)
        } catch (error) {
          expect((error as CassioError).code).toBe('CASSIO_INVALID')
        }
      }
    }
    expect(asked).toHaveLength(names.length)
    expect(calls.serve(own as never, () => true, 'status', {})).toBeUndefined()
  })

  test(`random answers: accepted unchanged, or refused (seed ${SEED})`, async () => {
    const random = new KeyedRandom(SEED, 'answers')
    let answer: unknown
    const peer = calls.remote({ call: async () => answer }, LATEST)
    for (const name of names) {
      for (let round = 0; round < 300; round += 1) {
        answer = drawFields(random)
        const call = { epoch: 1, partition: 1, partitions: [1, 2] }
        try {
          const ask = (peer as unknown as Methods)[name]!
          expect(await ask.call(peer, call)).toBe(answer)
        } catch (error) {
          expect((error as CassioError).code).toBe('CASSIO_PROTOCOL')
        }
      }
    }
  })
})

test('calls between nodes: this node has a newer row for the partition: it refuses locally', async () => {
  const own = { fetch: async () => ({}) }
  const view = { map: { versions: [1, 5] } } as unknown as ClusterView
  const peer = REPAIR.current(own as never, () => view)
  const call = { epoch: 3, keys: [] }
  await expect(peer.fetch({ ...call, partition: 0 })).resolves.toEqual({})
  await expect(peer.fetch({ ...call, partition: 1 })).rejects.toMatchObject({
    code: 'CASSIO_STALE_MAP',
  })
})

test('calls between nodes: a report without versions: is refused before the leader sees it', async () => {
  const own = { 'move-report': jest.fn(async () => null) }
  const answer = (params: unknown) => LEADER.answer(own as never, 'move-report', params)
  expect(() => answer({ partitions: [1] })).toThrow('the report is malformed')
  expect(() => answer(null)).toThrow('the report is malformed')
  expect(own['move-report']).not.toHaveBeenCalled()
  await expect(answer({ partitions: [1], versions: [2] })).resolves.toBeNull()
})

test('calls between nodes: a poll: times out only after the wait that it asks for', async () => {
  const call = jest.fn(async () => ({}))
  const params = {
    follower: 'a',
    session: 's',
    number: 0,
    questions: [],
    withdrawn: [],
    waitMs: 5_000,
  }
  const answer = WATCH_PEERS.remote({ call }, LATEST).poll(params)
  await expect(answer).rejects.toMatchObject({ code: 'CASSIO_PROTOCOL' })
  expect(call).toHaveBeenCalledWith(LATEST, 'poll', params, 7_000)
})
