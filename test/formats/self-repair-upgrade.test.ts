import { unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { CASSIO, type NodeProcess } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { IS_DEEP } from '../tiers'
import { exchangeProgram, startMixedCluster } from './mixed-cluster'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

test('processes: a node repairs itself beside 0.5.0: it can go back only afterwards', async () => {
  const plan = { release: '0267ff93', nodes: 2, rf: 2, flags: ['--partition-bits', '10'] } as const
  const { cluster, released } = await startMixedCluster(cleanup, 1, plan)
  const [other, node] = cluster.nodes as [NodeProcess, NodeProcess]
  const client = await cluster.client()
  await client.set('key', 'value', { consistency: 'ALL' })
  await Promise.all([other.stop(), node.stop()])
  await unlink(join(node.directory, 'MANIFEST'))
  node.start()
  await node.untilSaid('listening')
  await node.stop()

  node.program = released.program
  node.start()
  expect((await node.exited).stderr).toContain('format version 2 is unknown')
  if (!IS_DEEP) return

  node.program = CASSIO
  await cluster.startAll()
  await until('the repair has ended', () => node.allLogs.includes('the node has repaired itself'))
  await exchangeProgram(cluster, node, released.program)
  await other.stop()
  expect(await client.get('key', { consistency: 'ONE' })).toBe('value')
})
