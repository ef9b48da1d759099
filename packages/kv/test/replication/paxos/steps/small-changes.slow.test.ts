import { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../../test/inside'
import { RespClient } from '../../../../../redis/test/resp-client'
import { BaseCells } from '../../../../src/replication/paxos/acceptor/base-cells'
import { Step, StepKind } from '../../../../src/replication/paxos/steps/step'
import { withCluster } from '../../../node/support'
import { type Internal, partsOf } from '../../transactions/internals'
import { askOwn, recordSteps } from './steps'

afterEach(() => jest.restoreAllMocks())

type Words = (string | number)[]
type Work = readonly [first: Words, next: (i: number) => Words]

const CHANGES = 20
const TEXT_BYTES = 256 * 1024
const item = (i: number) => String(i).padEnd(100, 'x')
const LIST: Work = [
  ['RPUSH', 'k', ...Array.from({ length: 68 }, (_, i) => item(i))],
  (i) => (i % 2 === 0 ? ['RPUSH', 'k', item(i)] : ['LPOP', 'k']),
]
const STREAM: Work = [
  ['XADD', 'k', '*', 'all', Array.from({ length: 60 }, (_, i) => item(i)).join('')],
  (i) => ['XADD', 'k', '*', 'n', i],
]
const TEXT: Work = [['APPEND', 'k', 'v'.repeat(TEXT_BYTES)], (i) => ['SETRANGE', 'k', 9_000 * i, i]]

const replicaOf = (cluster: SimulatedCluster, node: number): Internal =>
  partsOf(cluster, node).serial.steps.parts.replica

function sentBytes(cluster: SimulatedCluster): number {
  return [0, 1, 2]
    .flatMap((i) => [...(insideOf(cluster.node(i)) as Internal).peerTraffic.byNode.values()])
    .reduce((sum, each) => sum + each.sentBytes, 0)
}

/** Returns the bytes between nodes for one change, and checks that all replicas have the result. */
async function bytesOfChange(cluster: SimulatedCluster, [first, next]: Work): Promise<number> {
  const steps = recordSteps()
  const redis = await RespClient.dial(cluster)
  await cluster.run(redis.ask(...first))
  await cluster.advance(100)
  const before = sentBytes(cluster)
  for (let i = 0; i < CHANGES; i += 1) await cluster.run(redis.ask(...next(i)))
  await cluster.advance(100)
  const bytes = (sentBytes(cluster) - before) / CHANGES
  const { epoch, partition, key, cell } = steps('accept').at(-1)!
  for (const node of [0, 1, 2]) {
    const look = new Step(StepKind.look, epoch, partition, key)
    const stored = await cluster.run(() => askOwn(replicaOf(cluster, node), look))
    expect(stored.cell?.equals(cell!)).toBe(true)
  }
  return bytes
}

test.each<[string, Work, object, number]>([
  ['a list of 7 KiB', LIST, {}, 1_800],
  ['a stream of 6 KiB', STREAM, {}, 1_500],
  ['a string of 256 KiB', TEXT, {}, 1_400],
  ['such a string, with a prepare each time', TEXT, { shortcutsOff: ['paxos.busy-keys'] }, 1_400],
])('small changes: %s: few bytes pass between nodes', (_, work, node, bytesMax) =>
  withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    expect(await bytesOfChange(cluster, work)).toBeLessThan(bytesMax)
  }),
)

const WITHOUT_SHORTCUTS = { shortcutsOff: ['paxos.cell-differences', 'paxos.known-cells'] }

test('small changes: without the shortcuts: steps bring whole cells', () =>
  withCluster({ nodes: 3, seed: 1, node: WITHOUT_SHORTCUTS }, async (cluster) => {
    const steps = recordSteps()
    expect(await bytesOfChange(cluster, LIST)).toBeGreaterThan(2 * 6_800)
    const all = (['prepare', 'look', 'change'] as const).flatMap((kind) => steps(kind))
    expect(all.filter(({ known }) => known !== undefined)).toEqual([])
  }))

test('small changes: replicas cannot read the base: they get the whole cell', () =>
  withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const read = (...given: Internal[]) =>
      given[5].onReadFailed(0, new CassioError('CASSIO_OVERLOADED', 'too many reads'))
    for (const node of [0, 1, 2]) {
      replicaOf(cluster, node).bases = new BaseCells({ read }, Number.POSITIVE_INFINITY)
    }
    expect(await bytesOfChange(cluster, LIST)).toBeGreaterThan(2 * 6_800)
  }))

test('small changes: the replicas change while the base is read: the cell is refused', () =>
  withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const steps = recordSteps()
    await bytesOfChange(cluster, LIST)
    const { cell } = steps('accept').at(-1)!
    const change = steps('change').at(-1)!
    jest.spyOn(BaseCells.prototype, 'rebuild').mockImplementation((step, _, onCell) => {
      Object.assign(step, { epoch: -1 })
      onCell(cell)
    })
    await expect(cluster.run(() => askOwn(replicaOf(cluster, 1), change))).rejects.toMatchObject({
      code: 'CASSIO_STALE_MAP',
    })
  }))
