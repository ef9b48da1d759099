/** Contention on one key whose Paxos rounds cross a long link. No fault is laid. */
import type { CassioClient } from '@cassiopeia/client'
import { type Scene, withScene } from '../../../packages/kv/test/replication/paxos/home/home-scene'
import { testSeeds } from '../../seed'

const QUORUM = { consistency: 'QUORUM' } as const
const WIDE_HOME = { replicas: 'east=3,west=3', home: 'east,west' }

/** Returns 'ok', or the code of the call's error. */
function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'ok',
    (error) => error.code,
  )
}

/** Connects clients, in east and in west by turns. */
async function connect(scene: Scene, count: number): Promise<CassioClient[]> {
  const clients: CassioClient[] = []
  for (let i = 0; i < count; i += 1) clients.push(await scene.sdk(i % 2 === 0 ? 'east' : 'west'))
  await scene.cluster.advance(2_000)
  return clients
}

testSeeds(
  'scenario: a set at ALL from outside the home meets increments: it succeeds',
  1,
  async (seed) => {
    await withScene(
      async (scene, cluster) => {
        const [counter, writer] = await connect(scene, 2)
        let isOver = false
        const count = async () => {
          while (!isOver) {
            await counter!.increment('n')
            await cluster.simulation.sleep(50)
          }
        }
        const write = async () => {
          await cluster.simulation.sleep(200)
          const outcome = await outcomeOf(writer!.set('n', 0, { consistency: 'ALL' }))
          isOver = true
          return outcome
        }
        const [outcome] = await cluster.run(Promise.all([write(), count()]))
        expect(outcome).toBe('ok')
      },
      { seed, latencyMs: 80 },
    )
  },
)

testSeeds(
  'scenario: clients in two distant homes set and get one key: all succeed',
  1,
  async (seed) => {
    await withScene(
      async (scene, cluster) => {
        const outcomes = new Set<string>()
        const work = async (client: CassioClient, i: number) => {
          await cluster.simulation.sleep(50 * i)
          for (let turn = 0; turn < 4; turn += 1) {
            outcomes.add(await outcomeOf(client.set('n', i, QUORUM)))
            outcomes.add(await outcomeOf(client.get('n', QUORUM)))
          }
        }
        await cluster.run(Promise.all((await connect(scene, 12)).map(work)))
        outcomes.delete('ok')
        expect([...outcomes].join()).toBe('')
      },
      { seed, latencyMs: 130, node: WIDE_HOME },
    )
  },
)

testSeeds(
  'scenario: many callers ask for a lock in two homes: a later one comes last',
  1,
  async (seed) => {
    await withScene(
      async (scene, cluster) => {
        const [late, ...early] = await connect(scene, 11)
        const holders: CassioClient[] = []
        const take = async (client: CassioClient) => {
          const held = await client.coordination.lock('lock', { waitMs: 30_000 })
          holders.push(client)
          await held.release()
        }
        const takeLater = () => cluster.simulation.sleep(400).then(() => take(late!))
        await cluster.run(Promise.all([...early.map(take), takeLater()]))
        const overtaken = early.length - holders.indexOf(late!)
        expect(`overtaken: ${overtaken}`).toBe('overtaken: 0')
      },
      { seed, node: WIDE_HOME },
    )
  },
)
