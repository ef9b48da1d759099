import { partitionOfKey } from '@cassiopeia/placement'
import {
  type ClusterMap,
  ConsistencyLevel,
  FEATURE_LEVEL_MAX,
  type MapChange,
} from '@cassiopeia/protocol'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { afterLostVoters, applyChange } from '../../../src/cluster/topology/map-change'
import { MapUpdates, type RowHistory } from '../../../src/cluster/topology/map-updates'
import { decodeCursor, encodeCursor, withWholeIds } from '../../../src/replication/watch/cursor'
import { FeedScope } from '../../../src/replication/watch/feed-scope'
import type { KeyFilter } from '../../../src/replication/watch/filter'
import { BITS, makeMap } from '../../cluster/members/support'

const KEY = { key: Buffer.from('k') }
const PREFIX = { prefix: Buffer.from('k') }
const PARTITION = partitionOfKey(KEY.key, BITS)
const FORGOTTEN: RowHistory = () => undefined

/** The maps of five members. At first all rows have the holders that it is given. */
class Maps {
  map: ClusterMap
  private readonly updates = new MapUpdates()
  readonly history: RowHistory = (from, to) => this.updates.rowsBetween(from, to)

  constructor(holders: number[], featureLevel = FEATURE_LEVEL_MAX) {
    this.map = { ...makeMap('abcde', holders.length), featureLevel }
    const row = { holders, factor: holders.length }
    this.change({ rows: Array.from(this.map.versions, (_, at) => [at, row] as const) })
  }

  get view(): ClusterView {
    return new ClusterView(this.map, this.map.seats[0]!, new Map())
  }

  change(fields: Omit<MapChange, 'epoch'>): void {
    const change = { epoch: this.map.epoch, ...fields }
    this.updates.add(change)
    this.map = applyChange(this.map, change)
  }

  /** Gives the key these holders, one after the other. */
  move(...steps: number[][]): void {
    for (const holders of steps) {
      this.change({ rows: [[PARTITION, { holders, factor: holders.length }]] })
    }
  }

  without(...seats: number[]): ClusterMap['members'] {
    return this.map.members.filter(({ id }) => !seats.includes(this.map.seats.indexOf(id)))
  }

  follow(filter: KeyFilter, history = FORGOTTEN, text?: string): FeedScope {
    const ids = this.map.members.map(({ id }) => id)
    const from = text === undefined ? undefined : withWholeIds(decodeCursor(text), ids)
    const scope = new FeedScope(filter, from, ConsistencyLevel.QUORUM, history)
    scope.setView(this.view, 0)
    return scope
  }

  /** Whether a feed has seen every write although these members have shown nothing. */
  doesWithout(scope: FeedScope, ...seats: number[]): boolean {
    const isShown = (id: string) => !seats.includes(this.map.seats.indexOf(id))
    return scope.coversWrites((id) => scope.ids.has(id) && isShown(id))
  }
}

function cursorOf({ ids, cursorScope: scope, membership }: FeedScope): string {
  const nodes = new Map([...ids].map((id) => [id, { journal: '12345678', number: 1 }]))
  return encodeCursor({ sinceMs: 0, nodes, scope, membership })
}

/** The cursor that a feed wrote below feature level 2: it lists all members, and has no scope. */
function earlyCursorOf({ members, removed, epoch }: ClusterMap): string {
  const nodes = new Map(members.map(({ id }) => [id, { journal: '12345678', number: 1 }]))
  return encodeCursor({ sinceMs: 0, nodes, membership: { departed: removed.length, epoch } })
}

function hasGap(scope: FeedScope): boolean {
  return scope.isGapDue || scope.drain(Number.NEGATIVE_INFINITY, 1) === 'gap'
}

describe('watch: maps that a running feed has not seen', () => {
  test.each([
    ['a prefix', PREFIX],
    ['one key', KEY],
  ])('%s: the factor has fallen and risen: its only holder is needed', (_, filter) => {
    const maps = new Maps([0, 1, 2])
    const scope = maps.follow(filter, maps.history)
    maps.move([1, 2], [2], [1, 2], [0, 1, 2])
    scope.setView(maps.view, 1)
    expect([maps.doesWithout(scope, 1), maps.doesWithout(scope, 2)]).toEqual([true, false])
    expect(hasGap(scope)).toBe(false)
  })

  test.each([
    ['the same factor: any quorum', [1, 2, 3], true],
    ['another factor: any one', [3], false],
  ])('the changes are forgotten, %s of the members is needed', (_, holders, isOneSpare) => {
    const maps = new Maps([0, 1, 2])
    const scope = maps.follow(PREFIX)
    maps.move(holders, [0, 1, 2])
    scope.setView(maps.view, 1)
    const covers = [[], [4], [3, 4]].map((silent) => maps.doesWithout(scope, ...silent))
    expect(covers).toEqual([true, isOneSpare, false])
  })

  test('a node has joined, held the key and left: a gap', () => {
    const maps = new Maps([0])
    const scope = maps.follow(PREFIX)
    const { members } = maps.map
    maps.change({ members: [...members, { ...members[0]!, id: 'f', address: 'f:1' }] })
    maps.move([5], [0])
    maps.change({ members })
    scope.setView(maps.view, 1)
    expect(hasGap(scope)).toBe(true)
  })

  test.each([
    ['a prefix', PREFIX],
    ['one key', KEY],
  ])('%s: holders are removed, and the rows stay: a gap if they were a quorum', (_, filter) => {
    const gaps = [[2], [1, 2]].map((lost) => {
      const maps = new Maps([0, 1, 2])
      const scope = maps.follow(filter)
      maps.change({ members: maps.without(...lost) })
      scope.setView(maps.view, 1)
      return hasGap(scope)
    })
    expect(gaps).toEqual([false, true])
  })

  test('a member has a newer map: its answer waits only if that has newer rows', () => {
    const maps = new Maps([0, 1, 2])
    const scope = maps.follow(PREFIX)
    const epoch = maps.map.epoch + 1
    const answers = [{ epoch, rowsEpoch: epoch - 1 }, { epoch, rowsEpoch: epoch }, { epoch }, {}]
    expect(answers.map((answer) => scope.isAhead(answer))).toEqual([false, true, true, false])
  })
})

describe('watch: maps since a cursor', () => {
  test('one key: the factor has risen and fallen: the holders in between are needed, or a gap', () => {
    const maps = new Maps([0])
    const cursor = cursorOf(maps.follow(KEY))
    maps.move([0, 1], [0, 1, 2], [0, 1], [0])
    expect(maps.doesWithout(maps.follow(KEY, maps.history, cursor), 1, 2)).toBe(false)
    expect(hasGap(maps.follow(KEY, FORGOTTEN, cursor))).toBe(true)
    expect(hasGap(maps.follow(KEY, FORGOTTEN, cursorOf(maps.follow(KEY))))).toBe(false)
  })

  test('feature level 1, and rows have moved only before the cursor: a lost journal is no gap', () => {
    const maps = new Maps([0, 1, 2], 1)
    const cursor = earlyCursorOf(maps.map)
    maps.change({ featureLevel: FEATURE_LEVEL_MAX })
    expect(maps.follow(PREFIX, FORGOTTEN, cursor).hasLostQuorum(1)).toBe(false)
  })

  test('the factor rises at feature level 1: the cursor of a feed that continues shows that', () => {
    const maps = new Maps([0], 1)
    const first = earlyCursorOf(maps.map)
    const row = { holders: [0, 1, 2], factor: 3 }
    maps.change({ rows: Array.from(maps.map.versions, (_, at) => [at, row] as const) })
    maps.change({ featureLevel: FEATURE_LEVEL_MAX })
    const second = cursorOf(maps.follow(PREFIX, FORGOTTEN, first))
    const next = maps.follow(PREFIX, FORGOTTEN, second)
    expect([next.hasLostQuorum(0), next.hasLostQuorum(1)]).toEqual([false, true])
  })

  test('one key: it names a member that this node does not know yet: the next cursor is valid', () => {
    const maps = new Maps([0, 1, 2])
    const { map } = maps
    const newcomer = { ...map.members[0]!, id: 'f0f0f0f0f0', address: 'f:1' }
    maps.change({ members: [...map.members, newcomer] })
    maps.move([0, 1, 5])
    const first = cursorOf(maps.follow(KEY))
    maps.map = map
    const { membership } = maps.follow(KEY, FORGOTTEN, first)
    const nodes = new Map([[newcomer.id, { journal: '12345678', number: 1 }]])
    const second = encodeCursor({ sinceMs: 0, nodes, scope: 'key', membership })
    expect(decodeCursor(second)).toMatchObject({ nodes, membership: { departed: 0 } })
  })

  test.each([1, FEATURE_LEVEL_MAX])(
    'level %d: it is from a map that only lost voters had: a gap',
    (level) => {
      const maps = new Maps([0, 1, 2], level)
      const common = maps.map
      const survivors = maps.without(1, 2)
      maps.change({ members: maps.without(3) })
      maps.change({ members: maps.without(4) })
      const cursor = level === 1 ? earlyCursorOf(maps.map) : cursorOf(maps.follow(PREFIX))
      maps.map = afterLostVoters(common, { epoch: common.epoch, members: survivors })
      expect(maps.follow(PREFIX, FORGOTTEN, cursor).hasLostQuorum(0)).toBe(true)
    },
  )
})
