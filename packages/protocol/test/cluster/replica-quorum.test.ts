import {
  type ConsistencyCode,
  ConsistencyLevel,
  type RowMove,
  type RowQuorum,
  requiredReplicas,
  rowQuorum,
  schemeOf,
} from '../../src'
import { SeededRandom } from '../support'

const { ONE, TWO, QUORUM, ALL } = ConsistencyLevel

/** Seats in the order of their bits: holders A B C, then D, who joins them. */
const [A, B, C, D] = [0b0001, 0b0010, 0b0100, 0b1000]
const SEATS = [10, 11, 12, 13]
const REPLACE: RowMove = { stage: 'joining', joiner: 13, leaver: 11, factor: 3 }

type Sets = readonly number[]

describe('replica quorum', () => {
  it('all levels in three datacenters: `implies` and `lacking` agree with trying every set', () => {
    const names = ['east', 'east', 'east', 'west', 'west', 'north', 'filling']
    const scheme = schemeOf({ east: 3, west: 2, north: 1 }, ['east', 'north'])
    const sites = { own: 'west', of: (seat: number) => names[seat] }
    const quorums = Object.values(ConsistencyLevel).map(
      (level) => rowQuorum({ factor: 4, scheme }, [...names.keys()], level, sites).present,
    )
    const sets = [...Array(2 ** names.length).keys()]
    for (const quorum of quorums) {
      const meeting = sets.filter((set) => quorum.isMet(set))
      expect(quorums.map((other) => quorum.implies(other))).toEqual(
        quorums.map((other) => meeting.every((set) => other.isMet(set))),
      )
      expect(sets.filter((set) => quorum.lacking(set) === 0)).toEqual(meeting)
      expect(sets.filter((set) => !quorum.isMet(set | quorum.lacking(set)))).toEqual([])
    }
  })

  it.each<[string, RowMove | undefined, ConsistencyCode, Sets, Sets]>([
    ['at rest, QUORUM', undefined, QUORUM, [A | B, A | C, B | C], [A, B, C]],
    ['at rest, ONE', undefined, ONE, [A, B, C], [0]],
    ['at rest, ALL', undefined, ALL, [A | B | C], [A | B, B | C, A | C]],
    [
      'D copies what B has, QUORUM: D does not count yet',
      { ...REPLACE, stage: 'copying' },
      QUORUM,
      [A | B, A | C, B | C],
      [A | D, B | D, C | D],
    ],
    [
      'D takes the place of B, QUORUM: A and C alone are enough, else it takes both',
      REPLACE,
      QUORUM,
      [A | C, A | B | D, B | C | D],
      [A | B, B | C, A | D, C | D, B | D],
    ],
    ['D takes the place of B, ONE', REPLACE, ONE, [A, C, B | D], [B, D]],
    ['D takes the place of B, ALL', REPLACE, ALL, [A | B | C | D], [A | B | C, A | C | D]],
    [
      'D makes four of three, QUORUM',
      { ...REPLACE, leaver: -1, factor: 4 },
      QUORUM,
      [A | B | C, A | B | D],
      [A | B, A | D],
    ],
    [
      'B leaves, and nobody joins, QUORUM: the other two must agree',
      { ...REPLACE, joiner: -1, factor: 2 },
      QUORUM,
      [A | C, A | B | C],
      [A | B, B | C, A],
    ],
  ])('replica quorum: %s', (_name, move, level, met, unmet) => {
    const replicas = move?.joiner === 13 ? SEATS : SEATS.slice(0, 3)
    const { joint } = rowQuorum({ factor: 3, ...(move && { move }) }, replicas, level)
    expect(met.filter((set) => !joint.isMet(set))).toEqual([])
    expect(unmet.filter((set) => joint.isMet(set))).toEqual([])
  })

  it('replica quorum: fewer replicas than required: never met, but one is still asked', () => {
    const { joint } = rowQuorum({ factor: 5 }, [10, 11], QUORUM)
    expect([joint.isMet(A | B), joint.isMet(-1)]).toEqual([false, false])
    expect([joint.isWitnessed(0), joint.isWitnessed(C), joint.isWitnessed(B)]).toEqual([
      false,
      false,
      true,
    ])
  })

  it('replica quorum: 31 replicas and a joiner: each has a bit of its own', () => {
    const replicas = Array.from({ length: 32 }, (_, seat) => seat)
    const move: RowMove = { stage: 'joining', joiner: 31, leaver: 0, factor: 31 }
    const { joint, present, next } = rowQuorum({ factor: 31, move }, replicas, ALL)
    expect([present.count(-1), next.count(-1), joint.count(-1)]).toEqual([31, 31, 62])
    expect(joint.isMet(-1)).toBe(true)
    for (let replica = 0; replica < 32; replica += 1)
      expect(joint.isMet(~(1 << replica))).toBe(false)
  })

  it('replica quorum: against lists and all their subsets: the same answers (seeds 1 to 2000)', () => {
    let moves = 0
    for (let seed = 1; seed <= 2_000; seed += 1) {
      const row = new ListedRow(new SeededRandom(seed))
      if (row.move !== undefined) moves += 1
      const fault = row.fault()
      if (fault !== undefined) throw new Error(`seed ${seed}: ${fault}`)
    }
    expect(moves).toBeGreaterThan(500)
  })

  it('replica quorum: stages of a move: the quorums of any two stages intersect (up to 7 replicas)', () => {
    for (let count = 1; count <= 6; count += 1) {
      for (const [joins, leaves] of [
        [true, true],
        [true, false],
        [false, true],
      ] as const) {
        if (count === 1 && !joins) continue
        const replicas = Array.from({ length: count + (joins ? 1 : 0) }, (_, seat) => seat)
        const move: RowMove = {
          stage: 'joining',
          joiner: joins ? count : -1,
          leaver: leaves ? 0 : -1,
          factor: replicas.length - (leaves ? 1 : 0),
        }
        const quorums = rowQuorum({ factor: count, move }, replicas, QUORUM)
        expect(strangers(quorums, replicas.length)).toEqual([])
      }
    }
  })
})

/** Pairs of sets that share no replica, though each meets one of two neighbouring stages, or the same. */
function strangers({ present, joint, next }: RowQuorum, replicas: number): string[] {
  const found: string[] = []
  for (let one = 0; one < 2 ** replicas; one += 1) {
    for (let other = 0; other < 2 ** replicas; other += 1) {
      if ((one & other) !== 0) continue
      if (present.isMet(one) && present.isMet(other)) found.push(`present: ${one} ${other}`)
      if (present.isMet(one) && joint.isMet(other)) found.push(`present, joint: ${one} ${other}`)
      if (joint.isMet(one) && next.isMet(other)) found.push(`joint, next: ${one} ${other}`)
      if (next.isMet(one) && next.isMet(other)) found.push(`next: ${one} ${other}`)
    }
  }
  return found
}

/** A row, its replicas as lists of seats, and the definitions word by word. */
class ListedRow {
  readonly holders: readonly number[]
  readonly factor: number
  readonly move: RowMove | undefined
  private readonly level: ConsistencyCode
  private readonly replicas: readonly number[]

  constructor(random: SeededRandom) {
    const count = 1 + random.below(5)
    const first = random.below(100)
    this.holders = Array.from({ length: count }, (_, i) => first + i * 3)
    this.factor = count + (random.chance(0.2) ? random.below(4) : 0)
    this.level = [ONE, TWO, QUORUM, ALL][random.below(4)]!
    const joiner = random.chance(0.7) ? first + 1 : -1
    const leaver = random.chance(0.7) ? this.holders[random.below(count)]! : -1
    if (random.chance(0.6) && (joiner >= 0 || (leaver >= 0 && count > 1))) {
      const stage = random.chance(0.3) ? 'copying' : 'joining'
      this.move = { stage, joiner, leaver, factor: 1 + random.below(count + 2) }
    }
    this.replicas =
      this.move !== undefined && joiner >= 0 ? [...this.holders, joiner] : this.holders
  }

  /** What differs, if anything. */
  fault(): string | undefined {
    const { factor, move, replicas, level } = this
    const { joint, present } = rowQuorum({ factor, ...(move && { move }) }, replicas, level)
    const sets = Array.from({ length: 2 ** replicas.length }, (_, bits) => bits)
    const listed = sets.map((bits) =>
      replicas.filter((_, i) => Math.floor(bits / 2 ** i) % 2 === 1),
    )
    const meeting = listed.filter((set) => this.meets(set))
    for (const bits of sets) {
      const set = listed[bits]!
      const what = `${JSON.stringify(this)}: ${set}`
      if (joint.isMet(bits) !== meeting.includes(set)) return `met: ${what}`
      // Bits beyond the row's replicas change nothing.
      if (joint.isMet(~bits) !== this.canMeetWithout(set, meeting)) return `can be met: ${what}`
      const isWitness = meeting.every((each) => each.some((seat) => set.includes(seat)))
      const isAsked = set.some((seat) => meeting.length > 0 || this.isCounted(seat))
      if (joint.isWitnessed(bits) !== (isWitness && isAsked)) return `witnessed: ${what}`
      const present0 = set.filter((seat) => this.holders.includes(seat)).length
      if (present.count(bits) !== present0) return `counted: ${what}`
    }
    return undefined
  }

  private meets(set: readonly number[]): boolean {
    const { holders, factor, move, level } = this
    const among = (group: readonly number[]) => group.filter((seat) => set.includes(seat)).length
    if (among(holders) < requiredReplicas(level, factor)) return false
    if (move?.stage !== 'joining') return true
    const next = [...holders.filter((seat) => seat !== move.leaver), move.joiner]
    return among(next) >= requiredReplicas(level, move.factor)
  }

  private canMeetWithout(
    lost: readonly number[],
    meeting: readonly (readonly number[])[],
  ): boolean {
    return meeting.some((set) => !set.some((seat) => lost.includes(seat)))
  }

  private isCounted(seat: number): boolean {
    return this.holders.includes(seat) || this.move?.stage === 'joining'
  }
}
