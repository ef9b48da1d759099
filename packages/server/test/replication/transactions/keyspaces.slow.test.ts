import { TwoPhaseCommit } from '../../../src/replication/transactions/two-phase-commit'
import type { RespClient } from '../../protocols/redis/resp-client'
import { withScene } from '../paxos/home-scene'

afterEach(() => jest.restoreAllMocks())

function multi(client: RespClient, ...commands: string[]): Promise<unknown> {
  for (const command of ['MULTI', ...commands]) void client.ask(...command.split(' '))
  return client.ask('EXEC')
}

test('transactions: keyspaces with different homes: each needs only the homes of its keys', async () => {
  await withScene(async (scene, cluster) => {
    const sdk = await scene.sdk('east')
    await cluster.run(
      sdk.keyspaces.create('near', { factors: { east: 3, west: 3 }, home: ['west'] }),
    )
    await cluster.run(sdk.disconnect())
    await cluster.advance(1_000)
    const [east, west] = [await scene.dial('east'), await scene.dial('west')]
    const both = (client: RespClient) => multi(client, 'INCR a', 'SELECT 1', 'INCR a', 'SELECT 0')
    await cluster.run(west.ask('SET', 'a', 10))
    expect(await cluster.run(both(west))).toEqual([11, 'OK', 1, 'OK'])
    expect(await cluster.run(both(east))).toEqual([12, 'OK', 2, 'OK'])
    const answers = (await cluster.run(Promise.all([both(east), both(west)]))) as number[][]
    expect(answers.map(([first, , second]) => first! - second!)).toEqual([10, 10])

    cluster.cutDatacenter('west')
    await cluster.run(west.ask('SELECT', 1))
    expect(await scene.trips(() => multi(west, 'INCR a', 'INCR b'))).toEqual([[5, 1], 0])
  })
})

test("transactions: a lock outlives its record's keyspace: it is removed", async () => {
  await withScene(async (scene, cluster) => {
    const sdk = await scene.sdk('east')
    await cluster.run(sdk.keyspaces.create('brief', { factors: { east: 3 } }))
    await cluster.advance(1_000)
    const stuck = jest
      .spyOn(TwoPhaseCommit.prototype as unknown as { decide(): unknown }, 'decide')
      .mockReturnValue(new Promise(() => {}))
    const client = await scene.dial('east')
    void multi(client, 'SELECT 1', 'INCR a', 'SELECT 0', 'INCR a').catch(() => {})
    await cluster.advance(200)
    expect(stuck).toHaveBeenCalledTimes(1)
    await cluster.run(sdk.keyspaces.drop('brief', { purge: true }))
    await cluster.run(sdk.disconnect())
    expect(await (await scene.redis('east', 1))('INCR', 'a')).toBe(1)
  })
})
