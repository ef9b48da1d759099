import { CASSIO, cassio } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { exchangeProgram, releasedClient, startMixedCluster } from './mixed-cluster'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

test('processes: from 0.6.0: --remove-dead-after waits for the upgrade, and its SDK goes on', async () => {
  const plan = { release: '64f81c06', flags: ['--partition-bits', '10'] } as const
  const mixed = await startMixedCluster(cleanup, 1, plan)
  const { cluster } = mixed
  const contact = ['--contact', cluster.addresses[0]!]
  const set = (value: string) =>
    cassio(['members', '--remove-dead-after', value, ...contact], cleanup)
  expect((await set('30m')).code).not.toBe(0)

  for (const node of cluster.nodes) {
    if (node.program !== CASSIO) await exchangeProgram(cluster, node, CASSIO)
  }
  const client = await cluster.client()
  await until('the level has risen', async () => (await client.status()).featureLevel! >= 9)
  expect((await set('30m')).stdout).toBe('dead nodes are removed after 30m\n')
  const old = await releasedClient(mixed, cleanup)
  await old.set('key', 'value')
  expect([await old.get('key'), (await old.members()).move]).toEqual(['value', null])
  expect((await set('off')).stdout).toBe('dead nodes stay until you remove them\n')
})
