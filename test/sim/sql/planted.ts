import { MirrorCore } from '../../../packages/mirror/src/mirror-core'
import { LiveQuery } from '../../../packages/sql/src/live/live-query'
import { Statements } from '../../../packages/sql/src/statements/statements'
import { Addition } from '../../../packages/sql/src/unique/adding'
import { Duplicates } from '../../../packages/sql/src/unique/duplicates'
import { ownKindOf } from '../../../packages/sql/src/unique/own-keys'
import { Barriers } from '../../../packages/sql/src/view/barriers'
import { HoldBack } from '../../../packages/sql/src/view/hold-back'
import { ViewManager } from '../../../packages/sql/src/view-manager'
import { Writer } from '../../../packages/sql/src/writes/writer'
import { replace } from '../planted/planted-bug'

// biome-ignore lint/suspicious/noExplicitAny: bugs reach into private fields
type Inside = any

const around = (
  on: { readonly prototype: object },
  name: string,
  change: (original: (...given: Inside[]) => Inside, self: Inside, ...given: Inside[]) => Inside,
) =>
  replace(
    on,
    name,
    (original) =>
      function (this: Inside, ...given: Inside[]) {
        return change(original.bind(this), this, ...given)
      },
  )

/** Each with a part of the fault that it must cause. */
type Bugs = readonly (readonly [string, RegExp, () => () => void])[]

export const SQL_BUGS: Bugs = [
  [
    'the stamps of rows are looked up after a wait',
    /increments|the total/,
    () =>
      around(Writer, 'commit', async (commit, { owner }, trial, ...rest) => {
        await new Promise((resolve) => owner.ports.timers.after(5, resolve))
        const touched = trial.touched.map((row: Inside) => {
          const shown = owner.view.lastStampOf(row.name) ?? ''
          return shown > row.stamp ? { ...row, stamp: shown } : row
        })
        return commit({ ...trial, touched }, ...rest)
      }),
  ],
  [
    'an aggregate is updated by rows',
    /count\(\*\)|max\(score\)/,
    () =>
      around(Statements, 'compile', (compile, _, sql) => ({
        ...compile(sql),
        combinesRows: false,
      })),
  ],
  [
    'a row that leaves a result is not looked at',
    /instead of/,
    () =>
      around(LiveQuery, 'affectedBy', (find, _, change) => find({ ...change, before: undefined })),
  ],
  [
    'deletes do not wait for the other rows of their write',
    /the total/,
    () =>
      around(HoldBack, 'add', (add, _, version, ...rest) => {
        const isDelete = Object.keys(version.fields ?? {}).length === 1
        return add(isDelete ? { ...version, mark: undefined } : version, ...rest)
      }),
  ],
  [
    'a later write does not wait for an earlier one of the same row',
    /the total/,
    () =>
      around(HoldBack, 'blockedBy', (_, { held }, blocked) => {
        return new Set(held.filter(({ write }: Inside) => blocked.has(write)))
      }),
  ],
  [
    'a barrier does not wait for locks',
    /the total/,
    () => around(Barriers, 'awaitLocks', async () => {}),
  ],
  ['a skip does not freeze the view', /the total/, () => around(HoldBack, 'onSkip', () => {})],
  [
    'a skip before a write of one row goes unnoticed',
    /the total/,
    () => around(MirrorCore, 'followsSkip', () => false),
  ],
  [
    'a query does not wait for `after`',
    /is read after/,
    () =>
      around(ViewManager, 'whenReady', (wait, _, needs, run) => wait({ ...needs, after: [] }, run)),
  ],
]

const withoutKeys = (kind: 'claim' | 'sequence') =>
  around(Writer, 'commit', (commit, _, trial, ...rest) => {
    const touched = trial.touched.filter(({ name }: Inside) => ownKindOf(name) !== kind)
    return commit({ ...trial, touched }, ...rest)
  })

export const UNIQUE_BUGS: Bugs = [
  ['a commit has no claims', /twice|skips|guests/, () => withoutKeys('claim')],
  ['a commit does not raise the sequence', /is used twice/, () => withoutKeys('sequence')],
  [
    'a claim is taken over without reading its row',
    /twice|skips|guests/,
    () =>
      around(Writer, 'read', async (read, _, names, viewStamps, ...rest) => {
        if (viewStamps.length > 0) await read(names, viewStamps, ...rest)
      }),
  ],
  [
    'a value appears before the write that has released it',
    /guest/,
    () =>
      around(HoldBack, 'add', (add, _, version, ...rest) =>
        add({ ...version, mark: undefined }, ...rest),
      ),
  ],
  [
    'a row that has collided is not tried again',
    /guest|instead of/,
    () => around(Duplicates, 'settle', (_, { due }) => due.clear()),
  ],
  [
    'a new UNIQUE is not checked after the lease',
    /of late is lost/,
    () => around(Addition, 'findDuplicate', async () => undefined),
  ],
]
