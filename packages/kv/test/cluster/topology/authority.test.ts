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
  await simulation.advance(1_000)
  expect(authority.isLeader).toBe(true)
  const again = open()
  await simulation.run(again.open())
  await simulation.advance(1_000)
  expect([again.isLeader, again.voters]).toEqual([true, [id]])
})

it.each([
  ['removes a node', 1],
  ['only continues from a newer map', 0],
])('authority: each recovery %s: one without Raft state is ahead of all', async (_, removed) => {
  const simulation = new Simulation({ seed: 3 })
  const owner = { onDecided() {}, onRaftMessage() {}, onOutdated() {}, onFatal() {} }
  let map = makeMap('abcde')
  const recoverOn = async (id: string, lost: number): Promise<number> => {
    const { ports } = simulation.process(`${id}${map.epoch}`, { host: `${id}${map.epoch}.invalid` })
    await simulation.run(ports.disk.makeDirectory('/data'))
    const authority = new Authority(id, '/data/raft', owner, ports)
    const members = map.members.slice(lost)
    map = applyChange(map, { epoch: map.epoch, members, voters: [id] })
    await simulation.run(authority.recover(map))
    return authority.term
  }
  const { id } = map.members.at(-1)!
  const first = await recoverOn(id, removed)
  expect(await recoverOn(id, removed)).toBeGreaterThan(first + 100_000)
})
