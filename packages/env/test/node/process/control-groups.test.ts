import {
  findMemoryLimit,
  findProcessors,
  findThreadsLeft,
} from '../../../src/node/process/control-groups'

const GIB = 2 ** 30
const MACHINE = 16 * GIB
const NO_LIMIT_1 = '9223372036854771712\n'

/** Reads from these files, whose paths are relative to /sys/fs/cgroup. */
function system(groups: string | undefined, files: Record<string, string | number>) {
  return (path: string) =>
    path === '/proc/self/cgroup' ? groups : files[path.replace('/sys/fs/cgroup/', '')]?.toString()
}

type Case = [string, string | undefined, Record<string, string | number>, number, string]

test.each<Case>([
  ['no control groups, as on macOS', undefined, {}, MACHINE, 'machine'],
  ['a container, version 2', '0::/\n', { 'memory.max': `${GIB}\n` }, GIB, 'container'],
  ['a container without a limit', '0::/\n', { 'memory.max': 'max\n' }, MACHINE, 'machine'],
  ['a limit above the machine', '0::/\n', { 'memory.max': 64 * GIB }, MACHINE, 'machine'],
  [
    'a container, version 1, whose group is mounted at the root',
    '5:cpu,cpuacct:/docker/abc\n4:memory:/docker/abc\n0::/\n',
    { 'memory/memory.limit_in_bytes': GIB },
    GIB,
    'container',
  ],
  ...[NO_LIMIT_1, GIB].map(
    (own): Case => [
      `version 1, a limit on a hidden parent, and ${Number(own)} on the container`,
      '4:memory:/task/abc\n',
      {
        'memory/memory.limit_in_bytes': own,
        'memory/memory.stat': `rss 4096\nhierarchical_memory_limit ${GIB}\ntotal_rss 4096\n`,
      },
      GIB,
      own === GIB ? 'container' : 'machine',
    ],
  ),
  [
    'version 1 without a limit',
    '4:memory:/a\n',
    { 'memory/a/memory.limit_in_bytes': NO_LIMIT_1, 'memory/memory.limit_in_bytes': NO_LIMIT_1 },
    MACHINE,
    'machine',
  ],
  [
    "systemd's MemoryMax and a lower MemoryHigh",
    '0::/system.slice/a:b.service\n',
    {
      'system.slice/a:b.service/memory.max': 2 * GIB,
      'system.slice/a:b.service/memory.high': GIB,
      'system.slice/memory.max': 'max',
    },
    GIB,
    'container',
  ],
  [
    'a pod without a limit, below that of all pods',
    '0::/kubepods/pod1/c\n',
    { 'kubepods/pod1/c/memory.max': 'max', 'kubepods/memory.max': 14 * GIB },
    14 * GIB,
    'machine',
  ],
  [
    'a pod whose limit is that of its container',
    '0::/pod/c\n',
    { 'pod/c/memory.max': GIB, 'pod/memory.max': GIB },
    GIB,
    'container',
  ],
  ['an empty file', '0::/\n', { 'memory.max': '' }, MACHINE, 'machine'],
])('control groups: %s: the limit for memory is found', (_what, groups, files, bytes, source) => {
  expect(findMemoryLimit(system(groups, files), MACHINE)).toEqual({ bytes, source })
})

test('control groups: limits for threads: the group with the fewest left counts', () => {
  const files = {
    'a/b/pids.max': 100,
    'a/b/pids.current': 7,
    'a/pids.max': 500,
    'a/pids.current': 460,
  }
  expect(findThreadsLeft(system('0::/a/b\n', files))).toBe(40)
  expect(findThreadsLeft(system('0::/\n', { 'pids.max': 'max\n' }))).toBe(Infinity)
  expect(findThreadsLeft(system(undefined, {}))).toBe(Infinity)
})

test.each([
  ['no control groups', undefined, {}, 16],
  ['no quota', '0::/\n', { 'cpu.max': 'max 100000\n' }, 16],
  ["a parent's quota", '0::/a/b\n', { 'a/cpu.max': '250000 100000\n' }, 2.5],
  [
    'version 1',
    '5:cpu,cpuacct:/\n',
    { 'cpu/cpu.cfs_quota_us': 4e5, 'cpu/cpu.cfs_period_us': 1e5 },
    4,
  ],
  [
    'version 1, no quota',
    '5:cpu:/\n',
    { 'cpu/cpu.cfs_quota_us': -1, 'cpu/cpu.cfs_period_us': 1e5 },
    16,
  ],
])('processors: %s', (_, groups, files, processors) => {
  expect(findProcessors(system(groups, files), 16)).toBe(processors)
})
