import { keyspacePrefix, ValueKind } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { deepTest } from '../../../../../test/tiers'
import type { RespClient } from '../../../../redis/test/resp-client'
import type { TransactionView } from '../../../src/replication/transactions/transaction-view'
import { TwoPhaseCommit } from '../../../src/replication/transactions/two-phase-commit'
import { loseDecided, withScene } from '../paxos/home/home-scene'
import { forwardAllAt, meetingNodeIn, partsOf } from './internals'

afterEach(() => jest.restoreAllMocks())

function multi(client: RespClient, ...commands: string[]): Promise<unknown> {
  for (const command of ['MULTI', ...commands]) void client.ask(...command.split(' '))
  return client.ask('EXEC')
}

deepTest(
  'transactions: keyspaces with different homes: each needs only the homes of its keys',
  async () => {
    await withScene(async (scene, cluster) => {
      const sdk = await scene.sdk('east')
      await cluster.run(
        sdk.keyspaces.create('near', { factors: { east: 3, west: 3 }, home: ['west'] }),
      )
      await cluster.run(sdk.disconnect())
      await cluster.advance(1_000)
      // The meeting node forwards no contended transaction. The next test takes another node.
      const east = await scene.dial('east', meetingNodeIn(cluster))
      const west = await scene.dial('west')
      const both = (client: RespClient) => multi(client, 'INCR a', 'SELECT 1', 'INCR a', 'SELECT 0')
      await cluster.run(west.ask('SET', 'a', 10))
      expect(await cluster.run(both(west))).toEqual([11, 'OK', 1, 'OK'])
      expect(await cluster.run(both(east))).toEqual([12, 'OK', 2, 'OK'])
      const answers = (await cluster.run(Promise.all([both(east), both(west)]))) as number[][]
      expect(answers.map(([first, , second]) => first! - second!)).toEqual([10, 10])

      // A script without declared keys, on a node in the home of keyspace 0.
      loseDecided(cluster)
      await cluster.run(east.ask('SELECT', 1))
      await cluster.run(east.ask('EVAL', "redis.call('SET', 'undeclared', 1)", 0))
      expect(await cluster.run(east.ask('GET', 'undeclared'))).toBe('1')
      await cluster.run(east.ask('SELECT', 0))
      await cluster.run(multi(east, 'INCR a', 'SELECT 1', "EVAL redis.call('INCR','undeclared') 0"))
      expect(await cluster.run(east.ask('GET', 'undeclared'))).toBe('2')

      cluster.cutDatacenter('west')
      await cluster.run(west.ask('SELECT', 1))
      const script = () => west.ask('EVAL', "return redis.call('INCR', 'undeclared')", 0)
      expect(await scene.trips(script)).toEqual([3, 0])
      expect(await scene.trips(() => multi(west, 'INCR a', 'INCR b'))).toEqual([[5, 1], 0])
    })
  },
)

testSeeds(
  'transactions: forwarded within the home, with an undeclared key of another home: a local read sees it',
  1,
  async (seed) => {
    await withScene(
      async (scene, cluster) => {
        const sdk = await scene.sdk('east')
        await cluster.run(
          sdk.keyspaces.create('near', { factors: { east: 2, west: 1 }, home: ['west'] }),
        )
        await cluster.run(sdk.disconnect())
        await cluster.advance(1_000)
        const origin = 1 - meetingNodeIn(cluster)
        const east = await scene.dial('east', origin)
        loseDecided(cluster)
        forwardAllAt(cluster, origin)
        const script = "EVAL return(redis.call('INCR','undeclared')) 0"
        expect(await cluster.run(multi(east, 'INCR a', 'SELECT 1', script))).toEqual([1, 'OK', 1])
        expect(await cluster.run(east.ask('GET', 'undeclared'))).toBe('1')
      },
      { seed, datacenters: { east: 2, west: 1 } },
    )
  },
)

test('transactions: their node is stuck and a keyspace is purged: the other keeps each commit', async () => {
  await withScene(
    async (scene, cluster) => {
      const sdk = await scene.sdk('east')
      await cluster.run(sdk.keyspaces.create('brief', { factors: { east: 2 } }))
      await cluster.advance(200)
      const { id } = cluster.node(0).context.view.map.keyspaces![0]!
      const { transactions, time } = partsOf(cluster, 0)
      const commits = TwoPhaseCommit.prototype as unknown as Record<string, () => unknown>
      const value = { bytes: Buffer.from('10'), kind: ValueKind.bytes, expiryMs: 0 }
      const stick = async (name: string, step: string, locksFirst: boolean, knownKeys: number) => {
        const stuck = jest.spyOn(commits, step).mockReturnValue(new Promise(() => {}))
        const keys = [Buffer.concat([keyspacePrefix(id), Buffer.from(name)]), Buffer.from(name)]
        const program = (view: TransactionView) => keys.map((key) => view.change(key, value))
        const known = keys.slice(0, knownKeys)
        transactions.run(program, known, time.refresh() + 5_000, { locksFirst }).catch(() => {})
        await cluster.advance(200)
        expect(stuck).toHaveBeenCalledTimes(1)
        stuck.mockRestore()
      }
      await stick('committed', 'finish', false, 2)
      await stick('undecided', 'decide', false, 2)
      await stick('locked first', 'finish', true, 2)
      await stick('found late', 'finish', true, 1)
      await cluster.run(sdk.keyspaces.drop('brief', { purge: true }))
      await cluster.run(sdk.keyspaces.create('heir', { factors: { east: 2 } }))
      await cluster.run(sdk.disconnect())
      await cluster.simulation.runUntil(() => !partsOf(cluster, 1).serial.hasKeyspace(id), 5_000)
      const counts = []
      for (const name of ['undecided', 'committed', 'locked first', 'found late']) {
        counts.push(await (await scene.redis('east', 1))('INCR', name))
      }
      expect(counts).toEqual([1, 11, 11, 11])

      // The records still name keys of the purged keyspace, whose number is in use again.
      await cluster.run(cluster.restart(0))
      await cluster.advance(2_000)
      const east = await scene.dial('east')
      expect(await cluster.run(multi(east, 'INCR a', 'INCR b'))).toEqual([1, 1])
      const { serial, local } = partsOf(cluster, 1)
      const foreign = () => [...local.promises.all()].filter(({ key }) => serial.isPurged(key))
      expect(foreign()).toEqual([])
      const late = Buffer.concat([keyspacePrefix(id), Buffer.from('late')])
      // A coordinator that has not heard of the purge begins a round.
      const unaware = jest.spyOn(serial, 'isPurged').mockReturnValue(false)
      serial.run(late, () => ({ result: null }), cluster.node(1).nowMs() + 100).catch(() => {})
      await cluster.advance(200)
      unaware.mockRestore()
      expect(foreign()).toHaveLength(1)
      await cluster.advance(6_000)
      expect(foreign()).toEqual([])
    },
    { datacenters: { east: 2, west: 1 } },
  )
})
