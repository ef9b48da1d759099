import { type Node, startNode } from '@cassiopeia/server'
import { seeds } from '../../seed'
import { Pods } from './pods'

const [SEED] = seeds(1) as [number]
const ELSEWHERE = 'elsewhere.invalid:9000'

/** Starts a copy of the last pod's directory on another machine. */
function startCopy(
  { simulation, machines, addresses }: Pods,
  onFatal = (_: Error) => {},
): Promise<Node> {
  const { disk } = machines[2]!
  const machine = simulation.process('elsewhere', { host: 'elsewhere.invalid' })
  for (const path of disk.paths()) {
    if (!path.endsWith('LOCK')) machine.disk.put(path, disk.peek(path))
  }
  const { ports } = machine
  const options = { dataDirectory: '/data', partitionBits: 10, antiEntropy: false, ports }
  return simulation.run(startNode({ ...options, join: addresses, listen: ELSEWHERE, onFatal }))
}

test(`scenario: a copy of a running node starts: the original stays, and the copy stops (seed ${SEED})`, async () => {
  const pods = await Pods.install(SEED, 3)
  const reasons: string[] = []
  await startCopy(pods, ({ message }) => reasons.push(message))
  await pods.simulation.advance(5_000)
  pods.simulation.resetConnections('pod-0', 'pod-2')
  await pods.simulation.advance(3_000)
  expect(pods.nodes.map((node) => node?.sees(pods.addresses))).toEqual([true, true, true])
  await pods.until(() => reasons.length > 0)
  expect(reasons).toEqual([expect.stringContaining('have the same node id')])
})

test(`scenario: a machine vanishes, and its node returns elsewhere: it is used although the map cannot change (seed ${SEED})`, async () => {
  const pods = await Pods.install(SEED, 3)
  const survivor = pods.nodes[0]!
  pods.kill(1)
  pods.machines[2]!.powerCut('keep')
  pods.machines[0]!.disk.faults.quotaBytes = 0
  await startCopy(pods)
  await pods.simulation.advance(15_000)
  expect(survivor.unreadiness('QUORUM')).toBeUndefined()
})
