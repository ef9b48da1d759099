import type { NodeStatus, RestoreRecord } from '@cassiopeia/protocol'
import { lackOfSpace } from '../../src/restore/checks'
import { chooseStart } from '../../src/restore/choose-start'

const HOUR_MS = 3_600_000
const GIB = 2 ** 30

test.each([
  // The kind of run; the request of the record, how long it has been silent, or whether it ended.
  ['full', undefined, 0, 'begin'],
  ['full', 'same', HOUR_MS, 'continue'],
  ['full', 'same', 100 * HOUR_MS, 'repeat'],
  ['full', 'same', 'ended', 'begin'],
  ['full', 'other', 1_000, /was running a moment ago/],
  ['full', 'other', 60_000, 'begin'],
  ['once', undefined, 0, /the cluster has data/],
  ['once', 'same', HOUR_MS, 'continue'],
  ['once', 'same', 2 * HOUR_MS, /may be in use since/],
  ['once', 'other', HOUR_MS, /the cluster has data/],
  ['once', 'other', 'ended', 'nothing'],
  ['partial', 'same', 60_000, 'continue'],
  ['partial', 'same', 2 * HOUR_MS, 'begin'],
  ['partial', 'other', 1_000, 'begin-unrecorded'],
] as const)(
  'a %s restore into data, after the %s request (%s): %s',
  (kind, request, silent, end) => {
    const nowMs = 1_000 * HOUR_MS
    const activeAtMs = silent === 'ended' ? 1 : nowMs - silent
    const record = { request, activeAtMs, isEnded: silent === 'ended' } as RestoreRecord
    const isFull = kind !== 'partial'
    const records = request && { [isFull ? 'fullRestore' : 'partialRestore']: record }
    const known = { epoch: 1, nowMs, ...records }
    const choose = () =>
      chooseStart({ known, request: 'same', isFull, isOnce: kind === 'once', hasData: true })
    if (typeof end === 'string') expect(choose().do).toBe(end)
    else expect(choose).toThrow(end)
  },
)

test('free space: each member needs its share; one that has not reported is passed over', () => {
  const members = [
    { address: 'silent', partitions: 1_024, load: null },
    { address: 'small', partitions: 256, load: { freeBytes: GIB } },
  ] as unknown as NodeStatus['members']
  const status = { members, partitionBits: 10 }
  expect(lackOfSpace(status, 4 * GIB)).toBeUndefined()
  const machines = [{ address: 'two lanes', partitions: 512, load: { freeBytes: GIB } }]
  expect(lackOfSpace({ ...status, machines } as never, 4 * GIB)?.message).toMatch(/^two lanes/)
  expect(lackOfSpace(status, 8 * GIB)?.message).toBe(
    'small would get 2048 MiB, and its disk has 1024 MiB free',
  )
})
