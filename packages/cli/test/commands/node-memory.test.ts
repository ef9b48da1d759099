import { needsMmapThreshold } from '../../src/commands/node-memory'

test.each([
  [512, 'container', {}, true],
  [512, 'option', { MALLOC_MMAP_THRESHOLD_: '' }, true],
  [512, 'container', { MALLOC_MMAP_THRESHOLD_: '131072' }, false],
  [512, 'container', { GLIBC_TUNABLES: 'glibc.malloc.mmap_threshold=131072' }, false],
  [512, 'machine', {}, false],
  [1_024, 'container', {}, false],
] as const)('node: %i MiB by the %s, with %j: warns of malloc: %s', (mib, source, env, warns) => {
  expect(needsMmapThreshold({ totalBytes: mib * 2 ** 20, source }, env)).toBe(warns)
})
