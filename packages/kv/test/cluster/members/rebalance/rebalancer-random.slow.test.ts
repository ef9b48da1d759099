import { KeyedRandom } from '@cassiopeia/env'
import { CassioError, type ClusterMap, type MembersRequest } from '@cassiopeia/protocol'
import { amount, chooseSeed, replayCommand } from '../../../../../../test/seed'
import { byTier } from '../../../../../../test/tiers'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { factsOf, foundMap, joined, makeMember } from '../support'
import { RebalancerWorld } from './rebalancer-world'

const SEEDS = amount(byTier(2, 12))
const ROUNDS = 60

describe('rebalancer under random changes', () => {
  it(`every step keeps the invariants, and all rows finish moving (${SEEDS} seeds)`, () => {
    const first = chooseSeed()
    let arrived = 0
    for (let seed = first; seed < first + SEEDS; seed += 1) {
      try {
        arrived += live(seed)
      } catch (cause) {
        const command = replayCommand(seed)
        throw new Error(`seed ${seed}: ${command}: ${(cause as Error).message}`, { cause })
      }
    }
    expect(arrived).toBeGreaterThan(SEEDS * 500)
  })
})

/** One cluster's life. @returns how many replicas have moved. */
function live(seed: number): number {
  const random = new KeyedRandom(seed, 'rebalancer')
  const racks = 1 + random.below(4)
  const memberOf = (name: string) => makeMember(name, { rack: `r${random.below(racks)}` })
  const founders = [...'abcdefghi'].slice(0, 1 + random.below(9)).map(memberOf)
  const rowsMovingMax = [1_024, 256, 100][random.below(3)]!
  const world = new RebalancerWorld(foundMap(founders, 1 + random.below(5)), { rowsMovingMax })
  const newcomers = [...'jklmnopqrstuvwxyz']
  let underWay: ReturnType<RebalancerWorld['work']> = []
  for (let round = 0; round < ROUNDS; round += 1) {
    const { seats } = world.map
    if (random.chance(0.1) && newcomers.length > 0) {
      world.map = joined(world.map, memberOf(newcomers.pop()!))
    }
    if (random.chance(0.15)) wishAnything(world, random)
    if (random.chance(0.1)) world.fail(random.below(seats.length))
    if (random.chance(0.2)) world.heal(random.below(seats.length))
    if (random.chance(0.05)) world.newLeader(random.chance(0.5))
    world.wait(random.below(2_000))
    world.step()
    underWay.push(...world.work(random, 0.7))
    const late = underWay.filter(() => random.chance(0.3))
    const lost = new Set(underWay.filter(() => random.chance(0.1)))
    const now = underWay.filter((report) => !lost.has(report) && !late.includes(report))
    if (random.chance(0.5)) now.reverse()
    world.report(now)
    underWay = late
  }
  world.heal()
  const before = world.arrived
  const least = world.distance()
  // Each replica comes in three changes at most, and many in one.
  world.run(50 + (3 * least) / Math.ceil(rowsMovingMax / 4) + 3 * 60)
  const { rows, members, before: unfinished } = world.map
  if (rows.size > 0 || unfinished !== undefined)
    throw new Error(`stands still: ${world.describe()}`)
  if (members.some(({ phase }) => phase === 'draining')) throw new Error('a member never leaves')
  if (world.arrived - before > least) {
    throw new Error(`${world.arrived - before} replicas have moved, ${least} had to`)
  }
  return world.arrived
}

function wishAnything(world: RebalancerWorld, random: KeyedRandom): void {
  const { map } = world
  const down = map.members.filter(({ id }) => !world.isLive(map.seats.indexOf(id)))
  const facts = factsOf(map, { down: down.map(({ address }) => address) })
  try {
    const change = random.chance(0.2)
      ? cancelChange(map)
      : planChange(map, makeWish(map, new Set(down.map(({ id }) => id)), random), facts).change
    world.commit(change)
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
  }
}

function makeWish(map: ClusterMap, down: ReadonlySet<string>, random: KeyedRandom): MembersRequest {
  const pick = (isMeant: (each: ClusterMap['members'][number]) => boolean) =>
    map.members
      .filter(isMeant)
      .filter(() => random.chance(0.5))
      .map(({ id }) => id)
  const joinedOnes = pick(({ phase }) => phase === 'joined')
  const dead = pick(({ id, phase }) => phase !== 'joined' && down.has(id))
  const drained = pick(({ id, phase }) => phase === undefined && !down.has(id)).slice(0, 2)
  const acceptLoss = random.chance(0.3)
  const kind = random.below(5)
  if (kind === 0) return { add: joinedOnes, drain: drained, acceptLoss }
  if (kind === 1) return { add: joinedOnes, remove: dead, acceptLoss }
  if (kind === 2) return { replicationFactor: 1 + random.below(5), add: joinedOnes }
  if (kind === 3) {
    const [old, by] = [dead[0] ?? drained[0], joinedOnes[0]]
    return old === undefined || by === undefined ? {} : { replace: [{ old, by }], acceptLoss }
  }
  const weights = drained.map((node) => ({ node, weight: 1 + random.below(4) }))
  return { weights, add: joinedOnes }
}
