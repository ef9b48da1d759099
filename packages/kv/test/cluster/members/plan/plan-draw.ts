import type { KeyedRandom } from '@cassiopeia/env'
import type { ClusterMap, ClusterMember, MembersRequest } from '@cassiopeia/protocol'
import { foundMap, joined } from '../support'

export interface Drawn {
  /** How many racks members are spread over; 0: each has its own. */
  readonly racks: number
  readonly weightMax: number
}

export function drawMember(random: KeyedRandom, number: number, drawn: Drawn): ClusterMember {
  const digits = random.bytes(16).toString('hex')
  return {
    id: digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'),
    address: `n${number}:1`,
    rack: `rack-${drawn.racks === 0 ? number : random.below(drawn.racks)}`,
    datacenter: 'd',
    weight: 1 + random.below(drawn.weightMax),
    state: 'normal',
  }
}

export function drawCluster(random: KeyedRandom): { map: ClusterMap; drawn: Drawn } {
  const drawn = {
    racks: random.chance(0.5) ? 0 : 1 + random.below(5),
    weightMax: random.chance(0.5) ? 1 : 4,
  }
  const count = 1 + random.below(8)
  const members = Array.from({ length: count }, (_, at) => drawMember(random, at, drawn))
  return { map: foundMap(members, 1 + random.below(Math.min(count, 5))), drawn }
}

export function drawJoins(map: ClusterMap, random: KeyedRandom, drawn: Drawn): ClusterMap {
  const newcomers = Array.from({ length: 1 + random.below(3) }, (_, at) =>
    drawMember(random, map.seats.length + at, drawn),
  )
  return joined(map, ...newcomers)
}

/** A wish of one to four parts; `down` has the nodes that it takes to be dead. */
export function drawRequest(
  map: ClusterMap,
  random: KeyedRandom,
): { wish: MembersRequest; down: string[] } {
  const left = new Set(map.members)
  const take = (fits: (member: ClusterMember) => boolean): ClusterMember | undefined => {
    const fitting = [...left].filter(fits)
    const member = fitting[random.below(fitting.length)]
    if (member !== undefined) left.delete(member)
    return member
  }
  const down: string[] = []
  const wish = {
    add: [] as string[],
    drain: [] as string[],
    remove: [] as string[],
    replace: [] as { old: string; by: string }[],
    weights: [] as { node: string; weight: number }[],
    ...(random.chance(0.1) ? { replicationFactor: 1 + random.below(5) } : {}),
  }
  for (let parts = 1 + random.below(4); parts > 0; parts -= 1) {
    const kind = random.below(8)
    if (kind < 3) {
      const member = take(({ phase }) => phase !== undefined)
      if (member) wish.add.push(member.address)
    } else if (kind === 3) {
      const member = take(({ phase }) => phase !== 'draining')
      if (member) wish.drain.push(member.id)
    } else if (kind === 4) {
      const member = take(() => true)
      if (member) wish.remove.push(member.address)
      if (member) down.push(member.address)
    } else if (kind === 5) {
      const old = take(({ phase }) => phase !== 'joined')
      const by = take(({ phase }) => phase === 'joined')
      if (old && by) wish.replace.push({ old: old.address, by: by.id })
      if (old && by && random.chance(0.5)) down.push(old.address)
    } else if (kind === 6) {
      const member = take(() => true)
      if (member) wish.weights.push({ node: member.address, weight: 1 + random.below(4) })
    }
  }
  return { wish, down }
}
