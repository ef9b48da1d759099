import { KeyedRandom } from '@cassiopeia/env'
import {
  type BackupReport,
  type ClusterBackups,
  isClusterBackups,
  pack,
  type RestoreReport,
  unpack,
} from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../../../test/seed'
import { backupStatus, findBackupProblems } from '../../../../src/cluster/health/backup-health'
import {
  NO_BACKUPS,
  REPOSITORIES_MAX,
  withBackupReport,
  withRestoreReport,
} from '../../../../src/cluster/members/backups/edit-backups'

const SEED = chooseSeed()

/** Applies the reports one second after each other, from the time 1,000 on. */
function after(...reports: Omit<BackupReport & { action: 'report' }, 'action'>[]): ClusterBackups {
  return reports.reduce(
    (state, report, i) => withBackupReport(state, { action: 'report', ...report }, 1_000 * (i + 1)),
    NO_BACKUPS,
  )
}

const kindsAt = (state: ClusterBackups, ms: number) =>
  findBackupProblems(state, ms).map(({ kind }) => kind)

const begin = (run: string, earlier = ''): RestoreReport => ({
  ...{ action: 'begin', isFull: true, run, after: earlier, request: 'r' },
  ...{ from: '/backup', point: 'a/b/c', done: 0, position: '' },
})

describe('reports of backups', () => {
  test('a runner that restarts and never succeeds: late three intervals after its first start', () => {
    const state = after(...Array(5).fill({ to: 'a', everyMs: 2_000 }))
    expect([kindsAt(state, 7_000), kindsAt(state, 7_001)]).toEqual([[], ['backup-late']])
    expect(findBackupProblems(state, 8_000)[0]!.message).toMatch(/^no backup to a has succeeded/)
  })

  test('a single backup, or a late report: keeps the schedule and the newer point', () => {
    const state = after({ to: 'a', everyMs: 100, takenAtMs: 900 }, { to: 'a', takenAtMs: 1_900 })
    expect(state.repositories).toMatchObject([{ everyMs: 100, takenAtMs: 1_900 }])
    expect(withBackupReport(state, { action: 'report', to: 'a', takenAtMs: 900 }, 3_000)).toBe(
      state,
    )
  })

  test('a time from a clock that was a year ahead: raises the alarm, and the next point replaces it', () => {
    const state = after({ to: 'a', everyMs: 2_000, takenAtMs: 365 * 86_400_000 })
    expect(findBackupProblems(state, 2_000)[0]!.message).toMatch(/^a wrong clock has dated/)
    const next = withBackupReport(state, { action: 'report', to: 'a', takenAtMs: 2_000 }, 2_000)
    expect([kindsAt(next, 8_000), kindsAt(next, 8_001)]).toEqual([[], ['backup-late']])
    expect(kindsAt(withBackupReport(state, { action: 'stop' }, 2_000), 2_000)).toEqual([])
  })

  test('an incomplete point: is a problem until a later one is complete, or until --stop', () => {
    const gaps = { keyspaces: ['cache'], files: 2 }
    const partial = { to: 'a', takenAtMs: 900, gaps }
    const state = after(partial, { to: 'a', takenAtMs: 800 }, { to: 'a', everyMs: 9_000 })
    expect(findBackupProblems(state, 3_000)).toMatchObject([
      { message: 'the last backup to a lacks the keyspace cache and 2 damaged files' },
    ])
    expect(kindsAt(after(partial, { to: 'a', takenAtMs: 1_900 }, partial), 3_000)).toEqual([])
    expect(kindsAt(withBackupReport(state, { action: 'stop' }, 3_000), 3_000)).toEqual([])
  })

  test('a test: outlasts later points, and is refused for an unknown address', () => {
    const tested = { action: 'tested', to: 'a', restoreMs: 70 } as const
    const state = withBackupReport(after({ to: 'a', takenAtMs: 900 }), tested, 2_000)
    const later = withBackupReport(state, { action: 'report', to: 'a', takenAtMs: 2_900 }, 3_000)
    expect(backupStatus(later, 5_000).backups).toMatchObject([
      { testAgeMs: 3_000, testRestoreMs: 70 },
    ])
    expect(() => withBackupReport(NO_BACKUPS, tested, 1)).toThrow('knows of no backups to a')
  })

  test('two repositories: a backup to one does not hide that the other is late', () => {
    const state = after({ to: 'a', everyMs: 10, takenAtMs: 1 }, { to: 'b', takenAtMs: 2_000 })
    expect(backupStatus(state, 2_000).backups!.map(({ isLate }) => isLate)).toEqual([true, false])
    expect(kindsAt(withBackupReport(state, { action: 'stop' }, 1), 2_000)).toEqual([])
  })

  test('many repositories: single backups are forgotten, and schedules never', () => {
    const names = Array.from({ length: 20 }, (_, i) => ({ to: `day ${i}`, takenAtMs: i + 1 }))
    const { repositories } = after({ to: 'a', everyMs: 10 }, ...names)
    expect(repositories).toHaveLength(REPOSITORIES_MAX)
    expect([repositories[0]!.to, repositories.at(-1)!.to]).toEqual(['a', 'day 19'])
    expect(() => after(...names.map((each) => ({ ...each, everyMs: 1 })))).toThrow(/8 schedules/)
  })
})

describe('reports of restores', () => {
  const progress = (run: string): RestoreReport => ({
    ...{ action: 'progress', run, done: 0.5, position: 'p' },
  })

  test('a run takes over: the late reports of the former one are refused', () => {
    const first = withRestoreReport(NO_BACKUPS, begin('A'), 1_000)
    const second = withRestoreReport(first, begin('B', 'A'), 2_000)
    expect(second.fullRestore).toMatchObject({ run: 'B', beganAtMs: 1_000 })
    for (const late of [begin('A'), progress('A'), { action: 'end', run: 'A' } as const]) {
      expect(() => withRestoreReport(second, late, 3_000)).toThrow(/another run has taken it over/)
    }
  })

  test('a restore: is a problem until it has ended, and late reports do not revive it', () => {
    const running = withRestoreReport(
      withRestoreReport(NO_BACKUPS, begin('A'), 1),
      progress('A'),
      2,
    )
    expect(findBackupProblems(running, 3)[0]!.message).toMatch(/is at 50%/)
    expect(findBackupProblems(running, 60_000)[0]!.message).toMatch(/has stopped at 50%/)
    expect(withRestoreReport(running, { action: 'cancel' }, 3)).toEqual(NO_BACKUPS)
    const ended = withRestoreReport(running, { action: 'end', run: 'A' }, 3)
    expect([kindsAt(ended, 4), backupStatus(ended, 4)]).toEqual([[], {}])
    for (const late of [begin('A'), progress('A'), { action: 'cancel' } as const]) {
      expect(withRestoreReport(ended, late, 5)).toBe(ended)
    }
  })
})

test(`reports with random fields: are refused, or give a state that maps can hold (seed ${SEED})`, () => {
  const random = new KeyedRandom(String(SEED), 'reports')
  const pick = <Item>(items: readonly Item[]) => items[Math.floor(random.unit() * items.length)]!
  const values = [undefined, null, '', 'A', 'x'.repeat(2_000), -1, 0.5, 7, Number.NaN, true, [], {}]
  const valid = [
    { action: 'report', to: 'a', takenAtMs: 5, everyMs: 5 },
    { action: 'stop', to: 'a' },
    { action: 'report', to: 'b', takenAtMs: 6, gaps: { keyspaces: ['c'], files: 0 } },
    { action: 'tested', to: 'a', restoreMs: 5 },
  ]
  const restores = [begin('A'), { action: 'progress', run: 'A', done: 1, position: '' }]
  let state = NO_BACKUPS
  for (let i = 0; i < 1_000; i += 1) {
    const isRestore = random.unit() < 0.5
    const report = pick<object>(isRestore ? restores : valid)
    const given = { ...report, [pick(Object.keys(report))]: pick(values) } as never
    try {
      state = (isRestore ? withRestoreReport : withBackupReport)(state, given, 10)
    } catch (error) {
      expect((error as { code?: string }).code).toMatch(/^CASSIO_(INVALID|REFUSED)$/)
    }
    expect(isClusterBackups(unpack(pack(state)))).toBe(true)
  }
})
