import type { Layout } from '../datacenters/layout'
import type { DatacenterLoss } from '../history'
import { type Level, makePlan, type Plan } from '../plan'
import { checkFinal } from './final'
import { checkLocalProgress } from './local-progress'
import { MadeHistory, rulesBroken } from './made-history'
import { checkOrder } from './order'

const TWO: Layout = { factors: { east: 3, west: 3 }, home: ['east'] }
const WIDE: Layout = { factors: { east: 3, west: 3, north: 3 }, home: ['east', 'west'] }
const CHANGING: Partial<Plan> = { mood: 'members', kinds: ['add'] }

function made(layout: Layout, plan: Partial<Plan> = {}): MadeHistory {
  const sites = { founders: layout.factors, layout, latencyMs: 40, clients: [] }
  const client = { ...makePlan(1).client, timeoutMs: 1_000, attemptTimeoutMs: 1_000 }
  return new MadeHistory({ sites, client, buggify: false, ...plan })
}

/** Reads 'LOCAL_QUORUM west', or 'LOCAL_QUORUM west atomic'. */
function scope(text: string) {
  const [level, datacenter = 'east', atomic] = text.split(' ')
  return { level: level as Level, datacenter, isAtomic: atomic !== undefined }
}

/** Whether the checker objects to a read at 100 ms that misses a write of 10 ms. */
function mustSee(history: MadeHistory, write: string, read: string): boolean {
  history.set('a', [0, 10], 5, scope(write)).get(undefined, [100, 110], 0, scope(read))
  return rulesBroken(checkOrder, history).includes('acknowledged-write-lost')
}

describe('checkers: datacenters', () => {
  test.each(
    [
      ['LOCAL_QUORUM west', 'LOCAL_QUORUM west', true],
      ['LOCAL_QUORUM west', 'LOCAL_QUORUM east', false],
      ['LOCAL_QUORUM west', 'QUORUM west', false],
      ['QUORUM west', 'LOCAL_QUORUM west', false],
      ['QUORUM west', 'LOCAL_QUORUM east', true],
      ['LOCAL_QUORUM east', 'QUORUM west', true],
      ['LOCAL_QUORUM north', 'QUORUM', true],
      ['EACH_QUORUM', 'LOCAL_QUORUM west', true],
      ['LOCAL_QUORUM west', 'EACH_QUORUM', true],
      ['LOCAL_QUORUM west', 'ALL', true],
      ['LOCAL_ONE west', 'LOCAL_QUORUM west', false],
      ['EACH_QUORUM', 'LOCAL_ONE west', false],
      ['THREE', 'THREE', false],
      ['THREE', 'EACH_QUORUM', true, false],
      ['ALL', 'LOCAL_ONE west', true, false],
      ['LOCAL_QUORUM west', 'LOCAL_QUORUM west atomic', true],
      ['LOCAL_QUORUM west atomic', 'LOCAL_QUORUM west', true],
      ['LOCAL_QUORUM west atomic', 'QUORUM', true],
      ['QUORUM east atomic', 'LOCAL_QUORUM west atomic', true],
      ['QUORUM east atomic', 'LOCAL_QUORUM west', false],
      ['LOCAL_QUORUM west', 'QUORUM west atomic', false],
    ].map(([write, read, fixed, changing = fixed]) => [write, read, fixed, changing]),
  )(
    'checkers: a write at %s, then a read at %s: must be seen %s, and while members change %s',
    (write, read, fixed, changing) => {
      const [first, second] = [String(write), String(read)]
      expect(mustSee(made(TWO), first, second)).toBe(fixed)
      expect(mustSee(made(TWO, CHANGING), first, second)).toBe(changing)
    },
  )

  test('checkers: a home of two datacenters: LOCAL_QUORUM means QUORUM in both, and only there', () => {
    for (const plan of [{}, CHANGING]) {
      expect(mustSee(made(WIDE, plan), 'LOCAL_QUORUM west', 'LOCAL_QUORUM east')).toBe(true)
      expect(mustSee(made(WIDE, plan), 'LOCAL_QUORUM north', 'LOCAL_QUORUM east')).toBe(false)
    }
  })

  test('checkers: the home moves: each level keeps its own promise', () => {
    const moving = () => made(TWO, { mood: 'members', kinds: ['home'] })
    expect(mustSee(moving(), 'QUORUM east', 'QUORUM west')).toBe(true)
    expect(mustSee(moving(), 'LOCAL_QUORUM east', 'LOCAL_QUORUM east')).toBe(true)
    expect(mustSee(moving(), 'LOCAL_QUORUM east', 'QUORUM east')).toBe(false)
  })

  function losing(layout: Layout, loss: Partial<DatacenterLoss>): MadeHistory {
    const history = made(layout, { mood: 'members', kinds: ['loseSite'] })
    history.loss = { datacenter: 'east', atMs: 50, arrivedMs: 0, ...loss }
    return history
  }

  test.each([
    ['QUORUM', 'QUORUM', false],
    ['QUORUM', 'ALL', false],
    ['LOCAL_QUORUM east', 'EACH_QUORUM', false],
    ['EACH_QUORUM', 'QUORUM', true],
    ['LOCAL_QUORUM west', 'LOCAL_QUORUM west', true],
    ['LOCAL_QUORUM west', 'QUORUM', true],
    ['LOCAL_QUORUM west atomic', 'QUORUM', true],
  ])('checkers: a write at %s, the home is lost, a read at %s: must be seen %s', (a, b, must) => {
    expect(mustSee(losing(TWO, { heir: 'west' }), a, b)).toBe(must)
  })

  test('checkers: a lost datacenter excuses only what it alone can have had', () => {
    expect(mustSee(losing(TWO, { heir: 'west', arrivedMs: 20 }), 'QUORUM', 'QUORUM')).toBe(true)
    expect(mustSee(losing(TWO, { heir: 'west', atMs: 200 }), 'QUORUM', 'QUORUM')).toBe(true)
    expect(mustSee(losing(TWO, { datacenter: 'west' }), 'QUORUM', 'QUORUM')).toBe(true)
    expect(mustSee(losing(TWO, { datacenter: 'west' }), 'LOCAL_QUORUM west', 'ALL')).toBe(false)
    expect(mustSee(losing(WIDE, {}), 'LOCAL_QUORUM east', 'QUORUM')).toBe(true)
  })

  test('checkers: in the end all replicas have a local write, unless its datacenter was lost', () => {
    const rules = (history: MadeHistory) =>
      rulesBroken(
        checkFinal,
        history.set('a', [0, 10], 5, scope('LOCAL_QUORUM west')).final([['none']]),
      )
    expect(rules(made(TWO, CHANGING))).toEqual(['acknowledged-write-lost'])
    expect(rules(losing(TWO, { heir: 'west' }))).toEqual(['acknowledged-write-lost'])
    expect(rules(losing(TWO, { datacenter: 'west' }))).toEqual([])
  })

  test('checkers: a last read has been hedged: replicas may differ by a round, but not by a change', () => {
    function rules(stage: 'alone' | 'read', changes: number[]): string[] {
      const history = made(TWO).final(changes.map((_, replica) => ['tombstone', 5 + replica]))
      const final = history.finalVotes[0]!
      const votes = final.votes.map((vote, at) => ({ ...vote, changeDigest: changes[at]! }))
      history.finalVotes[0] = { ...final, stage, votes }
      return rulesBroken(checkFinal, history)
    }
    expect(rules('read', [1, 1])).toEqual([])
    expect(rules('read', [1, 2])).toEqual(['convergence'])
    expect(rules('alone', [1, 1])).toEqual(['convergence'])
  })

  test.each([
    [TWO, 'LOCAL_QUORUM west', true],
    [TWO, 'LOCAL_ONE west', true],
    [TWO, 'QUORUM east atomic', true],
    [TWO, 'QUORUM west', false],
    [TWO, 'LOCAL_QUORUM west atomic', false],
    [TWO, 'LOCAL_QUORUM north', false],
    [TWO, 'EACH_QUORUM east', false],
    [WIDE, 'LOCAL_QUORUM west', false],
    [WIDE, 'LOCAL_QUORUM north', true],
  ])('checkers: a cut in %j: a call at %s must succeed %s', (layout, call, must) => {
    const failed = { ...scope(call), outcome: 'unknown' } as const
    const rules = (plan: Partial<Plan>) =>
      rulesBroken(checkLocalProgress, made(layout, plan).set('a', [0, 10], 5, failed))
    expect(rules({ kinds: ['siteCut'] })).toEqual(must ? ['local-progress'] : [])
    expect(rules({ kinds: ['siteCut', 'kill'] })).toEqual([])
  })
})
