import {
  KeyVersions,
  type ReplicaChange,
  type Replicas,
} from '../../../src/replication/watch/key-versions'

const IDS = ['a', 'b', 'c']
const REPLICAS: Replicas = { ids: IDS, factor: 3, isMajority: (ids) => ids.size >= 2 }
const stampOf = (number: number | string) => String(number).padStart(32, '0')

/** One key of three replicas. Versions are numbers, which are also their stamps. */
class Key {
  readonly versions = new KeyVersions(REPLICAS, {
    coveredMs: (id) => this.coveredMs.get(id) ?? Number.NEGATIVE_INFINITY,
    lostMs: (id) => this.lostMs.get(id) ?? Number.NEGATIVE_INFINITY,
    lostWallMs: (id) => this.lostWallMs.get(id) ?? Number.NEGATIVE_INFINITY,
  })
  readonly ready: number[] = []
  readonly parents: number[] = []
  readonly coveredMs = new Map<string, number>()
  readonly lostMs = new Map<string, number>()
  readonly lostWallMs = new Map<string, number>()
  private nowMs = 0

  /**
   * Adds journal entries: `a5` is a plain write on replica a, `a5<3` a proposal with the parent 3,
   * and `a5@7` the same version under the ballot 7.
   */
  show(entries: string): this {
    for (const entry of entries.split(' ')) {
      const [, replica, number, kind, other] = /^(.)(\d+)([<@]?)(\d*)$/.exec(entry)!
      const change: ReplicaChange = {
        cell: Buffer.from(number!),
        isValueless: false,
        replica: replica!,
        stamp: stampOf(number!),
        isAtomic: kind !== '',
        isLate: kind === '@',
        isHolder: true,
        ballot: stampOf(kind === '@' ? other! : number!),
        parent: kind === '<' ? stampOf(other!) : undefined,
      }
      this.versions.add(change, REPLICAS, 0, this.nowMs)
      this.take()
    }
    return this
  }

  /** Some time later, these replicas answer that they have nothing more. */
  poll(ids: string, afterMs = 100): this {
    this.nowMs += afterMs
    for (const id of ids) this.coveredMs.set(id, this.nowMs)
    this.versions.onPolled(this.nowMs)
    return this.take()
  }

  /** The key is read, and has this version. */
  find(number: number): this {
    this.versions.onFound(this.versions.ask(this.nowMs)!, stampOf(number), this.nowMs)
    return this.take()
  }

  get outcome(): string {
    const { isWaiting, hasGap } = this.versions
    return [...this.ready, ...(isWaiting ? ['waits'] : []), ...(hasGap ? ['gap'] : [])].join(' ')
  }

  private take(): this {
    for (const { cell, parent } of this.versions.take(this.nowMs)) {
      this.ready.push(Number(`${cell}`))
      this.parents.push(Number(parent))
    }
    return this
  }
}

test.each<[string, string, (key: Key) => Key]>([
  ['a plain write on a majority', '5', (key) => key.show('a5 b5')],
  ['a plain write on one replica', 'waits', (key) => key.show('a5').poll('ab')],
  ['a read returns that write', '5', (key) => key.show('a5').poll('ab').find(5)],
  ['a read returns a newer version', '5', (key) => key.show('a5').poll('ab').find(6)],
  ['a round has undone that write', '', (key) => key.show('a5').poll('ab').find(3)],
  ['a newer write on a majority follows it', '5 6', (key) => key.show('a5 a6 b6')],
  ['a newer write on a minority follows it', 'waits', (key) => key.show('a5 b6').poll('abc')],
  [
    'a plain write is first seen in a round, and no journal has the one after it',
    '5',
    (key) => key.show('a5@7').poll('ab').find(8).show('b5').poll('ab').find(8),
  ],
  ['a proposal on one replica', 'waits', (key) => key.show('a5<0').poll('abc')],
  ['a proposal on a majority', '5', (key) => key.show('a5<0 b5<0 c5<0')],
  ['one replica shows a proposal twice', 'waits', (key) => key.show('a5<0 a5<0')],
  [
    'a later round applies a write from below a ballot',
    '5 6',
    (key) => key.show('a5<0 a5@7 b5@7 a6@8 b6@8'),
  ],
  ['that round is seen first', '5 6', (key) => key.show('a5<0 a5@7 a6@8 b5@7 b6@8')],
  ['the loser is older', '6', (key) => key.show('a5<0 b6<0 c6<0')],
  ['the loser is newer', '5', (key) => key.show('a5<0 c6<0 a5@7 b5@7')],
  ['the loser is newer, and comes last', '5', (key) => key.show('a5<0 a5@7 b5@7 c6<0')],
  ['a majority has it, under two ballots', 'waits', (key) => key.show('a5<0 c6<0 b5@7')],
  ['a rival between these ballots wins', '6', (key) => key.show('a5<0 c6<0 b5@7 a6@8 c6@8')],
  ['one replica shows the ancestors', '4 5 6', (key) => key.show('a4<0 a5<4 a6<5 c6<5')],
  ['a read returns it', '5', (key) => key.show('a5<0').poll('ac').find(5)],
  ['a read returns an older one', '', (key) => key.show('a5<3').poll('ac').find(3)],
  ['it is decided after that', '5', (key) => key.show('a5<3').poll('ac').find(3).show('a5@7 b5@7')],
  ['overwritten, and the others lack it', '6', (key) => key.show('a5<0 a6 b6 c6')],
  ['overwritten, and one may have it', 'waits', (key) => key.show('a5<0 a6 c6').poll('ac')],
  ['that one then shows it', '5 6', (key) => key.show('a5<0 a6 c6').poll('ac').show('b5<0')],
  ['that one then shows nothing', '6', (key) => key.show('a5<0 a6 c6').poll('abc')],
  ['that one stays silent', '6 gap', (key) => key.show('a5<0 a6 c6').poll('ac', 6_000)],
  ['the feed is cut off meanwhile', 'waits', (key) => key.show('a5<0 a6 c6').poll('a', 6_000)],
  [
    'that one has lost its journal',
    '6 gap',
    (key) => {
      key.lostMs.set('b', 0)
      // Replica a is heard long after that loss.
      return key.poll('bc', 9_000).show('a5<0 a6 b6 c6').poll('abc', 6_000)
    },
  ],
  [
    'that one lost its journal long before a slow link brought the cell to the other',
    '6 gap',
    (key) => {
      key.lostMs.set('b', 0)
      key.lostWallMs.set('b', 1)
      return key.poll('abc', 9_000).show('a5<0 a6 b6 c6').poll('abc', 6_000)
    },
  ],
])('watch: versions of a key: %s: reports "%s"', (_, outcome, run) => {
  expect(run(new Key()).outcome).toBe(outcome)
})

// A feed continues from a cursor that is before version 5 only on replica a.
test('watch: resumed after a restart: one replica repeats a plain write: it is reported', () => {
  const key = new Key()
  key.lostMs.set('b', 0)
  expect(key.show('a5 a6 c6').poll('abc', 6_000).outcome).toBe('5 6')
})

test('watch: 2,000 decided versions wait behind one without a verdict: all are reported', () => {
  const key = new Key().show('a1<0 a2 c2')
  const numbers = Array.from({ length: 2_000 }, (_, i) => i + 3)
  for (const number of numbers) key.show(`a${number}<${number - 1} c${number}<${number - 1}`)
  expect(key.outcome).toBe('waits')
  expect(key.poll('abc').ready).toEqual([2, ...numbers])
})

test.each([
  ['its own round', 'a5<3 b5<3', 3],
  ['a later round, and then its own', 'a5@7 b5<3 b5@7', 3],
  ['only a later round: it names itself', 'a5@7 b5@7', 5],
])('key versions: the parent of a version that is seen in %s', (_, entries, parent) => {
  expect(new Key().show(entries).parents).toEqual([parent])
})
