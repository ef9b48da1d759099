import { KeyedRandom } from '@cassiopeia/env'
import {
  type CassioError,
  type ClusterMap,
  type ClusterMember,
  type MembersRequest,
  schemeOf,
} from '@cassiopeia/protocol'
import { HAS_USUAL_SEEDS, replayCommand, seeds } from '../../../../../../test/seed'
import { cancelChange } from '../../../../src/cluster/members/plan/plan'
import { targetChange } from '../../../../src/cluster/members/plan/plan-target'
import { replicasOf } from '../../../../src/cluster/members/plan/replications'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { begin, withKeyspace } from '../plan/plan-support'
import { foundMap, joined, makeMember } from '../support'
import { DATACENTERS, PARTITIONS, pick, SchemeWorld } from './scheme-world'

const ROUNDS = 250
/** With all nodes live, every row reaches its goal in this many rounds. */
const FINAL_ROUNDS = 100

test('scheme steps: random changes and losses: every client keeps its writes, and rows arrive', () => {
  const steps = new Set<string>()
  for (const seed of seeds(5)) {
    try {
      for (const step of live(seed).steps) steps.add(step)
    } catch (cause) {
      throw new Error(`${replayCommand(seed)}: ${(cause as Error).message}`, { cause })
    }
  }
  if (!HAS_USUAL_SEEDS) return
  expect([...steps]).toEqual(
    expect.arrayContaining([
      'number to home',
      'none to local',
      'local to none',
      'none to home',
      'home to none',
      'local to home',
    ]),
  )
})

function live(seed: number): SchemeWorld {
  const random = new KeyedRandom(seed, 'scheme steps')
  let count = 0
  const node = (datacenter: string) => {
    count += 1
    return makeMember(`${datacenter[0]}${count}`, { datacenter, rack: `r${random.below(3)}` })
  }
  const founders = ['east', pick(random, DATACENTERS), pick(random, DATACENTERS)].map(node)
  const spare = DATACENTERS.flatMap((each) => [each, each, each].map(node))
  const founded = withKeyspace(foundMap(founders, 3), 'shop', { replicationFactor: 2 })
  const world = new SchemeWorld(joined(founded, ...spare), random)
  const factors = { east: 3, north: 1 + random.below(3), west: 3 }
  world.aim(begin(world.map, { add: DATACENTERS, factors, home: ['east'] }))
  for (let round = 0; round < ROUNDS; round += 1) {
    if (random.chance(0.02)) world.map = joined(world.map, node(pick(random, DATACENTERS)))
    if (random.chance(0.07)) changeAnything(world, random)
    if (random.chance(0.05)) world.down.add(random.below(world.map.seats.length))
    if (random.chance(0.1)) world.down.clear()
    if (random.chance(0.02)) world.newLeader()
    for (let i = 0; i < 4; i += 1) world.write()
    for (const partition of PARTITIONS) if (random.chance(0.7)) world.work(partition)
    world.step()
  }
  world.down.clear()
  for (let round = 0; round < FINAL_ROUNDS && world.map.rows.size > 0; round += 1) {
    for (const partition of PARTITIONS) world.work(partition)
    world.step()
  }
  if (world.map.rows.size > 0) throw new Error(`stuck: ${JSON.stringify([...world.map.rows])}`)
  return world
}

function changeAnything(world: SchemeWorld, random: KeyedRandom): void {
  const { map } = world
  const member = pick(random, map.members)
  const { address, datacenter } = member
  const other = pick(random, DATACENTERS)
  const site = map.members.filter((each) => each.datacenter === datacenter)
  const added = { add: [datacenter], factors: { [datacenter]: 1 + random.below(4) } }
  const changeKeyspace = () => {
    const scheme = schemeOf({ [other]: 1, [datacenter]: 1 + random.below(3) }, [datacenter])
    const keyspaces = [{ ...map.keyspaces![0]!, ...replicasOf(scheme) }]
    return applyChange(map, { epoch: map.epoch, ...targetChange(map, { keyspaces }) })
  }
  const choices: (readonly [MembersRequest | (() => ClusterMap), (readonly ClusterMember[])?])[] = [
    [member.phase === undefined ? { drain: [address] } : { add: [address] }],
    [added],
    [{ factors: { [datacenter]: random.below(4) } }],
    [{ factors: { [datacenter]: 0, [other]: 3 } }],
    [{ home: [datacenter] }],
    [{ home: [...new Set([datacenter, other])] }],
    [() => applyChange(map, cancelChange(map))],
    [changeKeyspace],
    [{ remove: [address], acceptLoss: true }, [member]],
    [{ lost: [datacenter], home: [other], acceptLoss: true }, site],
  ]
  const [requested, gone = []] = pick(random, choices)
  const down = gone.map((each) => each.address)
  try {
    const next = typeof requested === 'function' ? requested() : begin(map, requested, down)
    if (gone.length > 0) world.lose(gone === site ? datacenter : '', gone)
    world.aim(next)
  } catch (error) {
    if ((error as CassioError).code !== 'CASSIO_REFUSED') throw error
  }
}
