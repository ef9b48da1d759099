import { Simulation } from '@cassiopeia/env'
import { type NodeOptions, startNode } from '@cassiopeia/server'
import { seeds } from '../../seed'

const [SEED] = seeds(1) as [number]

function addressOf(index: number): string {
  return `${index}.invalid:9000`
}

function emptyMachines() {
  const simulation = new Simulation({ seed: SEED })
  const machines = [0, 1, 2].map((i) => simulation.process(`node-${i}`, { host: `${i}.invalid` }))
  const start = (index: number, options: Partial<NodeOptions>) => {
    machines[index]!.kill()
    const ports = machines[index]!.restart()
    const common = { dataDirectory: '/data', partitionBits: 10, antiEntropy: false, ports }
    return simulation.run(startNode({ ...common, listen: addressOf(index), ...options }))
  }
  return { simulation, start }
}

test(`scenario: a founder restarts with another rack while the last one waits: the cluster forms (seed ${SEED})`, async () => {
  const { simulation, start } = emptyMachines()
  const members = [0, 1, 2].map(addressOf)
  for (const index of [0, 1]) await start(index, { members, foundImmediately: true })
  await start(2, { members })
  await simulation.advance(1_000)
  const node = await start(0, { members, rack: 'corrected' })
  await simulation.runUntil(() => node.epoch > 0, 30_000)
})

test(`scenario: one address to join has another secret: it fails the start only if no other answers (seed ${SEED})`, async () => {
  const { simulation, start } = emptyMachines()
  const join = [0, 1].map(addressOf)
  await start(0, { found: true, foundImmediately: true, secret: 'the secret of another cluster' })
  await expect(start(2, { join })).rejects.toMatchObject({ code: 'CASSIO_UNAUTHORIZED' })
  await start(1, { found: true, foundImmediately: true })
  const node = await start(2, { join })
  await simulation.runUntil(() => node.epoch > 0, 30_000)
})
