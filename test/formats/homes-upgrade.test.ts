/** Up to 0.7.0, a cluster that was founded without `--home` had one home: its first datacenter. */
import { CASSIO, Cluster, cassio } from '../integration/processes'
import { Cleanup, NODE_DEADLINE_FLAGS, until } from '../integration/world'
import { deepTest } from '../tiers'
import { unpackReleased } from './released'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** Plans one node in east and one in west. `start` runs them with these programs. */
async function twoSites() {
  const { program: released } = await unpackReleased(await cleanup.directory())
  const flags = [...NODE_DEADLINE_FLAGS, '--replicas', 'east=1,west=1']
  const cluster = await Cluster.plan(cleanup, { nodes: 2, rf: 1, flags })
  const start = (at: number, program: string, ...more: string[]) => {
    cluster.nodes[at]!.program = program
    cluster.nodes[at]!.start(undefined, ['--datacenter', ['east', 'west'][at]!, ...more])
  }
  const type = async (command: string) => {
    const done = await cassio([...command.split(' '), '--contact', cluster.addresses[0]!], cleanup)
    expect(done).toMatchObject({ code: 0 })
    return done.stdout
  }
  const homes = async () => {
    const { keyspaces } = JSON.parse(await type('keyspaces --json'))
    return (keyspaces as { home: string[] }[]).map(({ home }) => home.join())
  }
  return { cluster, released, start, type, homes }
}

deepTest(
  'homes: an older cluster restarts with its flags: it keeps them until they are changed',
  async () => {
    const { cluster, released, start, type, homes } = await twoSites()
    for (const at of [0, 1]) start(at, released)
    await cluster.untilWhole()
    await type('keyspace shop --create')
    await type('set order 7 --keyspace shop')
    for (const at of [1, 0]) {
      await cluster.nodes[at]!.stop()
      start(at, CASSIO)
      await cluster.untilWhole()
    }
    expect(await homes()).toEqual(['east', 'east'])

    // The changelog gives these commands.
    await type('members --home east west --yes')
    await type('keyspace shop --home east,west --wait')
    expect(await homes()).toEqual(['east,west', 'east,west'])
    expect(await type('get order --keyspace shop')).toContain('7')
  },
)

test('homes: an older and a newer founder: they found no cluster until the homes are named', async () => {
  const { cluster, released, start, homes } = await twoSites()
  start(0, released)
  start(1, CASSIO)
  const refusal = /east=1 \(home\), west=1 replicas/
  await until('the founders refuse each other', async () => refusal.test(cluster.nodes[1]!.allLogs))
  expect(cluster.nodes.some((node) => node.hasSaid('formed'))).toBe(false)

  await cluster.nodes[1]!.kill()
  start(1, CASSIO, '--home', 'east')
  await cluster.untilWhole()
  expect(await homes()).toEqual(['east'])
})
