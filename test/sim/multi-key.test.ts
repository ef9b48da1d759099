import { testSeeds } from '../seed'
import { byTier, HAS_ALL_SEEDS } from '../tiers'
import { type Call, judge, type Made } from './multi-key/calls'
import { drawPlan, type Limit } from './multi-key/draw-plan'
import type { Result } from './multi-key/redis-model'
import { runMultiKeyWorld } from './multi-key/world'

const SEEDS = byTier(2, 80)
const CALLS = 120

describe('commands on several keys: concurrent clients, small pages, limits and quotas', () => {
  const reached = new Set<Limit | undefined>()

  testSeeds('multi-key: one order of whole calls explains all answers', SEEDS, async (seed) => {
    const plan = drawPlan(seed)
    const { violations, history, refused } = await runMultiKeyWorld(plan, CALLS)
    if (violations.length > 0) throw new Error([JSON.stringify(plan), ...violations].join('\n'))
    expect(history.filter(({ outcome }) => outcome === 'ok').length).toBeGreaterThan(CALLS / 10)
    if (refused.some(({ commands }) => commands.length > 1)) reached.add(plan.limit)
  })

  afterAll(() => {
    if (!HAS_ALL_SEEDS || reached.size === 0) return
    expect([...reached].sort()).toEqual(['changes', 'keys', 'quota', 'value', 'writes'])
  })
})

describe('commands on several keys: the judge', () => {
  const made = (begin: number, form: Call['form'], text: string, result?: Result): Made => ({
    form,
    commands: text.split('; ').map((command) => command.split(' ')),
    begin,
    end: begin + 2,
    ...(result === undefined ? { outcome: 'unknown' } : { outcome: 'ok', result }),
  })
  const transfer = 'DECRBY a 1; INCRBY b 1'
  const balances = (a: string | null, b: string | null) => made(9, 'multi', 'MGET a b', [[a, b]])
  const merge = [made(0, 'alone', 'SADD a x', 1), made(3, 'alone', 'SUNIONSTORE a a b', 1)]
  const add = made(4, 'alone', 'SADD a y', 1)
  const wrongType = { error: 'WRONGTYPE' }

  test.each<[string, boolean, Made[]]>([
    ['an unknown transfer is done', true, [made(0, 'multi', transfer), balances('-1', '1')]],
    ['an unknown transfer is not done', true, [made(0, 'multi', transfer), balances(null, null)]],
    ['an unknown transfer is half done', false, [made(0, 'multi', transfer), balances('-1', null)]],
    [
      'a refused transfer is done',
      false,
      [{ ...made(0, 'multi', transfer), outcome: 'failed' }, balances('-1', '1')],
    ],
    [
      'one command of a transaction is refused',
      false,
      [made(0, 'multi', transfer, [-1, { error: 'OOM CASSIO_QUOTA' }])],
    ],
    [
      "a transaction goes on after a command's own error",
      true,
      [made(0, 'multi', 'INCRBY a 1; LPOP a', [1, wrongType]), balances('1', null)],
    ],
    [
      'a failed script keeps its changes',
      false,
      [made(0, 'call', 'INCRBY a 1; LPOP a', wrongType), balances('1', null)],
    ],
    [
      'a member survives a merge',
      true,
      [...merge, add, made(9, 'alone', 'SMEMBERS a', ['x', 'y'])],
    ],
    ['a merge loses a member', false, [...merge, add, made(9, 'alone', 'SMEMBERS a', ['x'])]],
  ])('multi-key judge: %s: accepted is %s', (_, isAccepted, history) => {
    expect(judge(history) === undefined).toBe(isAccepted)
  })
})
