import { Simulation } from '@cassiopeia/env'
import type { PeerLink } from '../../../src/base/transport/peer-link'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { SerialService } from '../../../src/replication/paxos/serial-service'
import { makeMap } from '../../cluster/members/support'

test.each([
  ['all have said that they know them', { 1: true, 2: true }, true],
  ['one is of an earlier version', { 1: true, 2: false }, false],
  ['one was not reached yet', { 1: true, 2: undefined }, false],
  ['another one has the address of one that was not found', { 1: true }, false],
])('atomic operations: %s: whether all members count as upgraded', async (_, known, expected) => {
  const map = makeMap('abc')
  const links = Object.entries(known).map(([seat, isSerial]) => {
    const { address, id } = map.members.find((member) => member.id === map.seats[Number(seat)])!
    return [
      address,
      { open: true, isUsable: true, name: address, nodeId: id, isSerial } as PeerLink,
    ] as const
  })
  const { ports } = new Simulation({ seed: 1 }).process('a')
  const log = { areAllUpgraded: false }
  const service = new SerialService({ nodeId: map.seats[0], log, ports } as never)
  service.setView(new ClusterView(map, map.seats[0]!, new Map(links)))
  expect(service.areAllUpgraded).toBe(expected)
})
