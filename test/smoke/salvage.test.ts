import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Cluster, cassio } from '../integration/processes'
import { Cleanup, NODE_DEADLINE_FLAGS } from '../integration/world'

const cleanup = new Cleanup()
afterAll(() => cleanup.run())

test('smoke: a single node has lost its manifest: cassio salvage brings its keys back', async () => {
  const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1, flags: NODE_DEADLINE_FLAGS })
  const node = cluster.nodes[0]!
  const salvage = () => cassio(['salvage', node.directory, '--json'], cleanup)
  await (await cluster.client()).set('key', 'value')
  expect(await salvage()).toMatchObject({ code: 2 })
  await node.stop()
  expect(await salvage()).toMatchObject({ code: 1 })
  await rm(join(node.directory, 'MANIFEST'))
  expect(JSON.parse((await salvage()).stdout).stores).toMatchObject([{ damaged: [] }])
  await cluster.startAll()
  expect(await (await cluster.client()).get('key')).toBe('value')
})
