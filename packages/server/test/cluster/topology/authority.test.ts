import { Simulation } from '@cassiopeia/env'
import type { ClusterMap } from '@cassiopeia/protocol'
import { Authority } from '../../../src/cluster/topology/authority'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { votersOf } from '../../../src/cluster/topology/voters'
import { makeMap } from '../members/support'

it('authority: a new leader: acts only after it has applied all earlier decisions', async () => {
  const simulation = new Simulation({ seed: 1 })
  const founded = makeMap('abc')
  let lost = ''
  const authorities = new Map<string, Authority>()
  for (const id of votersOf(founded)) {
    const { ports } = simulation.process(id, { host: `${id}.invalid` })
    await simulation.run(ports.disk.makeDirectory('/data'))
    const owner = {
      // It is lost in the moment in which it decides, before the others hear of that.
      onDecided: ({ epoch }: ClusterMap) => {
        if (epoch === 2 && lost === '') lost = id
      },
      onRaftMessage: (to: string, message: Buffer) => {
        if (lost === id || lost === to) return
        ports.timers.soon(() => authorities.get(to)!.onMessage(id, message))
      },
      onOutdated: () => {},
      onFatal: () => {},
    }
    authorities.set(id, new Authority(id, '/data/raft', owner, ports))
    authorities.get(id)!.found(founded)
  }
  const leaderAfter = async (): Promise<readonly [string, Authority]> => {
    for (;;) {
      for (const [id, authority] of authorities) if (id !== lost) authority.tick()
      for (let ms = 0; ms < 100; ms += 1) {
        const leading = [...authorities].find(([id, { isLeader }]) => id !== lost && isLeader)
        if (leading !== undefined) return leading
        await simulation.advance(1)
      }
    }
  }
  const [id, first] = await leaderAfter()
  await simulation.run(first.propose({ epoch: 1, voters: votersOf(founded) }))
  expect(lost).toBe(id)
  const [, second] = await leaderAfter()
  expect(second.map!.epoch).toBe(2)
})

it('authority: the majority is lost for good: the recovered node decides alone, also after a restart', async () => {
  const simulation = new Simulation({ seed: 2 })
  const founded = makeMap('abc')
  const [id] = votersOf(founded) as [string]
  const { ports } = simulation.process(id, { host: 'a.invalid' })
  await simulation.run(ports.disk.makeDirectory('/data'))
  const owner = { onDecided() {}, onRaftMessage() {}, onOutdated() {}, onFatal() {} }
  const open = () => new Authority(id, '/data/raft', owner, ports)
  const authority = open()
  authority.found(founded)
  const members = founded.members.filter((member) => member.id === id)
  const change = { epoch: founded.epoch, members, voters: [id] }
  await simulation.run(authority.recover(applyChange(founded, change)))
  await simulation.advance(10)
  expect(authority.isLeader).toBe(true)
  const again = open()
  await simulation.run(again.open())
  await simulation.advance(10)
  expect([again.isLeader, again.voters]).toEqual([true, [id]])
})

it('authority: a second recovery, on a node that was no voter: is ahead of the first one', async () => {
  const simulation = new Simulation({ seed: 3 })
  const owner = { onDecided() {}, onRaftMessage() {}, onOutdated() {}, onFatal() {} }
  let map = makeMap('abcd')
  const termAfterLoss = async (): Promise<number> => {
    const members = map.members.slice(1)
    const { id } = members[0]!
    const { ports } = simulation.process(id, { host: `${id}.invalid` })
    await simulation.run(ports.disk.makeDirectory('/data'))
    const authority = new Authority(id, '/data/raft', owner, ports)
    map = applyChange(map, { epoch: map.epoch, members, voters: [id] })
    await simulation.run(authority.recover(map))
    return authority.term
  }
  const first = await termAfterLoss()
  expect(await termAfterLoss()).toBeGreaterThan(first + 100_000)
})
