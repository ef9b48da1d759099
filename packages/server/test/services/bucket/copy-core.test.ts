import type { CopyRecord, FileRecord } from '@cassiopeia/files'
import { agreedSetting, fateOf, nextStep } from '../../../src/services/bucket/copy-core'

const A = { address: 's3://a/files', keepMs: 1_000 }
const B = { ...A, address: 's3://b/files' }
const LOCAL = { ...A, address: 'local' }
const sha256 = Buffer.alloc(32, 1)
const SHARED = { upload: Buffer.alloc(16, 2), size: 4_000, chunkBytes: 100, storedAtMs: 7 }
const FILE = SHARED as FileRecord
const PLACE = { address: A.address, clusterId: 'own', id: Buffer.alloc(8), sha256 }
const COPY: CopyRecord = { ...SHARED, ...PLACE, phase: 'stored', next: 40, retiredAtMs: 0 }

describe('copy core', () => {
  test.each<[string, typeof A, object | null, Partial<CopyRecord> | null, string]>([
    ['a large file', A, {}, null, 'begin 0-0'],
    ['a small file', A, { size: 999 }, null, 'none'],
    ['no bucket', LOCAL, {}, null, 'none'],
    ['a mark without a copy', LOCAL, { inBucket: true }, null, 'mark 0-0'],
    ['the first object', A, {}, { phase: 'copying', next: 0 }, 'copy 0-32'],
    ['the last object', A, {}, { phase: 'copying', next: 32 }, 'copy 32-40'],
    ['half copied to another bucket', B, {}, { phase: 'copying' }, 'retire 0-0'],
    ["half copied under another's id", A, {}, { phase: 'copying', clusterId: 'x' }, 'retire 0-0'],
    ['chunks are left', A, {}, { next: 38 }, 'release 38-40'],
    ['an earlier SDK has dropped the mark', A, {}, {}, 'mark 0-0'],
    ['all done', A, { inBucket: true }, {}, 'none'],
    ['restored in place', A, { inBucket: true }, { clusterId: 'x' }, 'none'],
    ['to be local', LOCAL, {}, { next: 4 }, 'turnBack 0-0'],
    ['to be in another bucket', B, {}, {}, 'turnBack 0-0'],
    ['deleted, and uploaded under the same id', A, { storedAtMs: 8 }, {}, 'turnBack 0-0'],
    ['wanted again on its way back', A, {}, { phase: 'returning', next: 4 }, 'restore 4-8'],
    ['back', LOCAL, {}, { phase: 'returning' }, 'retire 0-0'],
    ['deleted', A, null, {}, 'retire 0-0'],
    ['its id names another file', A, {}, { sha256: Buffer.alloc(32) }, 'retire 0-0'],
  ])('copy core: %s', (_, setting, file, copy, expected) => {
    const step = nextStep({
      ...{ clusterId: 'own', fileBytesMin: 1_000, setting, sha256 },
      file: file === null ? undefined : { ...FILE, ...file },
      copy: copy === null ? undefined : { ...COPY, ...copy },
    })
    expect(step === undefined ? 'none' : `${step.kind} ${step.from}-${step.to}`).toBe(expected)
  })

  test.each([
    ['retired', 'own', 999, 'keep'],
    ['retired', 'own', 1_000, 'delete'],
    ['deleting', 'own', 0, 'delete'],
    ['retired', 'other', 999, 'keep'],
    ['retired', 'other', 1_000, 'forget'],
    ['deleting', 'other', 0, 'forget'],
  ] as const)('copy core: %s, of the %s cluster, after %i ms: %s', (phase, clusterId, ms, fate) => {
    expect(fateOf({ ...COPY, phase, clusterId }, 'own', A, ms)).toBe(fate)
  })

  test.each([
    ['all offer a new one', [B, B, B], A, B],
    ['the first one', [A], undefined, A],
    ['a restart is under way', [B, B, A], A, undefined],
    ['one has no flag', [A, undefined, A], undefined, undefined],
    ['none has a flag', [undefined, undefined], A, undefined],
    ['they differ in the time to keep', [B, { ...B, keepMs: 1 }], A, undefined],
    ['it is in effect', [A, A], A, undefined],
  ])('copy core: the setting: %s', (_, offers, current, agreed) => {
    expect(agreedSetting(offers, current)).toEqual(agreed)
  })
})
