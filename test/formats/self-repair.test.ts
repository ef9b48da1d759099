import { startCluster } from '@cassiopeia/server'
import { insideOf } from '../inside'
import { type FrozenFiles, filesOf, frozen, putFiles } from './frozen'

const start = () => startCluster({ simulated: true, seed: 'formats', node: { partitionBits: 10 } })

interface Fixture {
  /** The directory of a node that has lost its manifest and its Raft state, and is alone. */
  readonly files: FrozenFiles
  /** An earlier version of its `losses`. */
  readonly older: string
}

async function make(): Promise<Fixture> {
  const cluster = await start()
  await cluster.advance(5_000)
  const copies: FrozenFiles[] = []
  for (const node of [1, 2]) cluster.kill(node)
  for (const name of ['raft', 'MANIFEST']) {
    cluster.kill(0)
    cluster.machine(0).disk.unlink(`/data/${name}`)
    await cluster.run(cluster.restart(0))
    await cluster.advance(5_000)
    copies.push(filesOf(cluster.machine(0)))
  }
  await cluster.close()
  return { files: copies[1]!, older: copies[0]!['/data/losses']! }
}

test.each([
  ['the repair goes on', false, /0 of 1024 partitions .*MANIFEST is damaged/],
  ['its watermarks reveal an older record', true, /losses is damaged: it is an earlier version/],
])('formats: a directory during a self-repair: %s', async (_, isOlder, progress) => {
  const { files, older } = await frozen('self-repair-1', make)
  const cluster = await start()
  for (const node of [0, 1, 2]) cluster.kill(node)
  await cluster.advance(60_000)
  cluster.machine(0).disk.wipe()
  putFiles(cluster.machine(0), { ...files, ...(isOlder && { '/data/losses': older }) })
  // Alone, the node cannot migrate its cluster map, and so does not begin to serve.
  cluster.restart(0).catch(() => {})
  await cluster.advance(1_000)
  expect(insideOf(cluster.node(0)).selfRepair.progress).toMatch(progress)
  await cluster.close()
})
