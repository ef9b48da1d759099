import { canReadAgain, needsMmapThreshold } from '../../src/commands/node-memory'

test.each([
  [512, 'container', {}, true],
  [512, 'option', { MALLOC_MMAP_THRESHOLD_: '' }, true],
  [512, 'container', { MALLOC_MMAP_THRESHOLD_: '131072' }, false],
  [512, 'container', { GLIBC_TUNABLES: 'glibc.malloc.mmap_threshold=131072' }, false],
  [512, 'machine', {}, false],
  [1_024, 'container', {}, false],
] as const)(
  'node: %i MiB by the %s, with %j: needs the threshold: %s',
  (mib, source, env, needs) => {
    expect(needsMmapThreshold({ totalBytes: mib * 2 ** 20, source }, env)).toBe(needs)
  },
)

test.each([
  [{}, true],
  [{ config: __filename, secretFile: __filename }, true],
  [{ secretFile: '/dev/null' }, false],
  [{ secretFile: __filename, secretFileAlso: `${__filename},/dev/null` }, false],
  [{ tlsKey: '/dev/fd/63' }, false],
])('node: flags %j: another process can read their files: %s', (flags, can) => {
  expect(canReadAgain(flags)).toBe(can)
})
