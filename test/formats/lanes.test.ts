/** The files of a founding machine whose lanes have no shares yet, as feature level 8 writes them. */
import { decodeClusterMap, encodeClusterMap } from '@cassiopeia/protocol'
import { LaneCluster } from '../../packages/kv/test/lanes/lane-cluster'
import { filesOf, frozen, putFiles } from './frozen'

const OPTIONS = { cores: [4], node: { segmentBytes: 4_096 } }

async function make() {
  await using lanes = await LaneCluster.found(OPTIONS)
  await lanes.cluster.run(lanes.startLane(0, 1))
  await lanes.cluster.close()
  return [0, 1].map((node) => filesOf(lanes.cluster.machine(node)))
}

test('formats: lanes: a machine reads them from its files, and finishes its founding', async () => {
  await using lanes = new LaneCluster({ ...OPTIONS, seed: 2 })
  const { cluster } = lanes
  await cluster.advance(60_000)
  for (const [lane, files] of (await frozen('lanes-1', make)).entries()) {
    putFiles(cluster.machine(lanes.indexOf(0, lane)), files)
  }
  await cluster.run(lanes.startLane(0, 0))
  const { map } = lanes
  const [first, second] = map.members.toSorted((a, b) => a.lane! - b.lane!)
  expect(first).toMatchObject({ address: '1.invalid:9001', lane: 0, cores: 4, awaitsLanes: true })
  expect(second).toMatchObject({ address: '1.invalid:9002', lane: 1, machine: first!.id })
  await cluster.run(
    lanes.restart(0).then(() => lanes.settled()),
    60_000,
  )
  expect(lanes.map.members.map(({ phase }) => phase)).toEqual(Array(4).fill(undefined))

  for (const wrong of [
    { lane: 16 },
    { lane: 0.5 },
    { cores: 3 },
    { machine: '' },
    { address: 'a:1' },
  ]) {
    const bytes = encodeClusterMap({ ...map, members: [first!, { ...second!, ...wrong }] })
    expect(() => decodeClusterMap(bytes)).toThrow('machine, lane or cores')
  }
})
