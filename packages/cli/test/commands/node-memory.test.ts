import { canReadAgain, missingMallocSettings } from '../../src/commands/node-memory'

const MARK = { CASSIO_HAS_MALLOC_SETTINGS: '1' }
const THRESHOLD = { MALLOC_MMAP_THRESHOLD_: '131072', ...MARK }
const ARENA = { MALLOC_ARENA_MAX: '1', ...MARK }
const BOTH = { ...THRESHOLD, ...ARENA }

test.each([
  [512, 'container', {}, BOTH],
  [512, 'option', { MALLOC_MMAP_THRESHOLD_: '' }, BOTH],
  [512, 'container', { MALLOC_MMAP_THRESHOLD_: '65536' }, ARENA],
  [512, 'container', { GLIBC_TUNABLES: 'glibc.malloc.mmap_threshold=131072' }, ARENA],
  [512, 'container', { MALLOC_ARENA_MAX: '2' }, THRESHOLD],
  [512, 'container', { GLIBC_TUNABLES: 'glibc.malloc.arena_max=2' }, THRESHOLD],
  [512, 'container', BOTH, undefined],
  [512, 'machine', {}, undefined],
  [1_024, 'container', {}, undefined],
] as const)('node: %i MiB by the %s, with %j: gets the variables %j', (mib, source, env, added) => {
  expect(missingMallocSettings({ totalBytes: mib * 2 ** 20, source }, env)).toEqual(added)
})

test.each([
  [{}, true],
  [{ config: __filename, secretFile: __filename }, true],
  [{ secretFile: '/dev/null' }, false],
  [{ secretFile: __filename, secretFileAlso: `${__filename},/dev/null` }, false],
  [{ tlsKey: '/dev/fd/63' }, false],
])('node: flags %j: another process can read their files: %s', (flags, can) => {
  expect(canReadAgain(flags)).toBe(can)
})
