/** The record file `lookalikes`. */
import { Simulation } from '@cassiopeia/env'
import { Lookalikes } from '../../packages/server/src/services/stored/lookalikes'
import { type FrozenFiles, filesOf, frozen, putFiles } from './frozen'

const FOUND = [{ key: Buffer.from('\xffelement', 'latin1'), partition: 7, looksLikeElement: true }]

async function open(files: FrozenFiles, found: typeof FOUND) {
  const simulation = new Simulation({ seed: 1 })
  const node = simulation.process('node')
  putFiles(node, files)
  const { all } = await simulation.run(async () => {
    await node.ports.disk.makeDirectory('/data')
    return Lookalikes.open(node.ports.disk, '/data', found)
  })
  return { all, files: filesOf(node) }
}

test('formats: the file of lookalikes: its keys are still to be renamed', async () => {
  const files = await frozen('lookalikes-1', async () => (await open({}, FOUND)).files)
  expect((await open(files, [])).all).toEqual(FOUND)
})
