import type { ClusterMap } from '@cassiopeia/protocol'
import {
  activeHolds,
  editHolds,
  HOLD_LAPSE_MS,
  HOLDS_MAX,
  type HoldEdit,
} from '../../../../src/cluster/members/backups/tombstone-holds'

type Holding = Pick<ClusterMap, 'epoch' | 'backups'>
const NOW_MS = 1_000_000

function after(map: Holding, edit: HoldEdit, nowMs = NOW_MS): Holding {
  const change = editHolds(map, edit, nowMs)
  return change === undefined ? map : { epoch: map.epoch + 1, ...change }
}

const BEGUN = after({ epoch: 1 }, { action: 'begin', to: 'a' })
const ADVANCE = { action: 'advance', to: 'a', epoch: 2, sinceMs: 50, untilMs: NOW_MS } as const

describe('holds on tombstones', () => {
  test('repeated and late edits: the hold keeps its epoch, and its limit only rises', () => {
    expect(after(BEGUN, { action: 'begin', to: 'a' })).toBe(BEGUN)
    const map = after(after(BEGUN, ADVANCE), { ...ADVANCE, sinceMs: 10 })
    const untilMs = NOW_MS + HOLD_LAPSE_MS
    expect(activeHolds(map)).toEqual([{ to: 'a', epoch: 2, sinceMs: 50, untilMs, isEnded: false }])
  })

  test('a coordinator whose clock is far ahead: the hold still lapses after a day', () => {
    const map = after(BEGUN, { ...ADVANCE, untilMs: 100 * HOLD_LAPSE_MS })
    expect(after(map, { action: 'lapse' }, NOW_MS + HOLD_LAPSE_MS - 1)).toBe(map)
    const lapsed = after(map, { action: 'lapse' }, NOW_MS + HOLD_LAPSE_MS)
    expect(lapsed.backups!.holds).toMatchObject([{ isEnded: true, lastEnd: 'lapse' }])
    const later = after(lapsed, { action: 'lapse' }, NOW_MS + 2 * HOLD_LAPSE_MS)
    expect(later.backups!.holds).toEqual([])
  })

  test('a leader whose clock was a year ahead: the hold ends once the clock is right', () => {
    const map = after({ epoch: 1 }, { action: 'begin', to: 'a' }, NOW_MS + 365 * HOLD_LAPSE_MS)
    expect(activeHolds(after(map, { action: 'lapse' }))).toEqual([])
    expect(after(BEGUN, { action: 'lapse' }, NOW_MS - 60_000)).toBe(BEGUN)
  })

  test('a hold after one has ended: it has a new epoch, and knows why', () => {
    const ended = after(BEGUN, { action: 'end', reason: 'disk' })
    expect(after(ended, ADVANCE)).toBe(ended)
    const again = after(ended, { action: 'begin', to: 'a' })
    expect(after(again, ADVANCE)).toBe(again)
    expect(activeHolds(again)).toMatchObject([{ epoch: 4, sinceMs: 0, lastEnd: 'disk' }])
  })

  test('too many repositories: the last gets no hold until another has ended', () => {
    let map = BEGUN
    for (let i = 1; i < HOLDS_MAX; i += 1) map = after(map, { action: 'begin', to: `${i}` })
    expect(after(map, { action: 'begin', to: 'last' })).toBe(map)
    const ended = after(map, { action: 'end', reason: 'loss' })
    expect(after(ended, { action: 'begin', to: 'last' }).backups!.holds).toHaveLength(1)
  })
})
