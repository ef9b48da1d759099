import { existsSync, readFileSync } from 'node:fs'
import { availableParallelism, totalmem } from 'node:os'
import type { MemoryLimit } from '../../ports/usage'

/**
 * Reads the limits that Linux's control groups, of version 1 or 2, set for this process. Containers
 * and systemd's `MemoryMax` and `TasksMax` use them. `process.constrainedMemory()` is not enough:
 * it misses the limits of the groups above the process's own.
 */

/** Returns a file's text; undefined if it cannot be read. */
export type ReadText = (path: string) => string | undefined

const ROOT = '/sys/fs/cgroup'
/** `memory.high` counts as a limit too: above it a process is throttled until it is useless. */
const MEMORY_FILES: readonly string[] = ['memory.max', 'memory.high', 'memory.limit_in_bytes']
/** In version 1, this line also covers the parents that a container cannot see, as on ECS. */
const INHERITED_LIMIT = /^hierarchical_memory_limit (\d+)$/m

/**
 * Returns the lowest limit on this process's memory. A parent group's limit has the `source`
 * 'machine', because other programs share that memory, for example all pods of a Kubernetes node.
 */
export function findMemoryLimit(
  read: ReadText = readText,
  machineBytes: number = totalmem(),
): Pick<MemoryLimit, 'bytes' | 'source'> {
  const groups = groupsOf('memory', read)
  const [ownBytes = Number.POSITIVE_INFINITY, ...above] = groups.flatMap((group) => {
    const texts = MEMORY_FILES.map((name) => read(`${group}/${name}`))
    return texts.some((text) => text !== undefined) ? [Math.min(...texts.map(limitIn))] : []
  })
  const inherited = groups.map((group) =>
    limitIn(INHERITED_LIMIT.exec(read(`${group}/memory.stat`) ?? '')?.[1]),
  )
  const sharedBytes = Math.min(machineBytes, ...above, ...inherited)
  return ownBytes <= sharedBytes && ownBytes < machineBytes
    ? { bytes: ownBytes, source: 'container' }
    : { bytes: sharedBytes, source: 'machine' }
}

/** How many processors this process may keep busy. A quota may allow a fraction. */
export function findProcessors(
  read: ReadText = readText,
  available: number = availableParallelism(),
): number {
  const quotas = groupsOf('cpu', read).map((group) => {
    const [quota, period] = read(`${group}/cpu.max`)?.split(' ') ?? [
      read(`${group}/cpu.cfs_quota_us`),
      read(`${group}/cpu.cfs_period_us`),
    ]
    return limitIn(quota) / (Number(period) || 1)
  })
  return Math.min(available, ...quotas)
}

/** How many more threads the groups allow. Infinity if they set no limit. */
export function findThreadsLeft(read: ReadText = readText): number {
  const left = groupsOf('pids', read).map((group) => {
    const max = limitIn(read(`${group}/pids.max`))
    return Number.isFinite(max) ? max - (Number(read(`${group}/pids.current`)) || 0) : max
  })
  return Math.min(...left)
}

/**
 * Returns the directories of the process's cgroup and its ancestors, innermost first. Some may not
 * exist: a container often has its own group at the root, whatever path the kernel reports.
 */
function groupsOf(controller: string, read: ReadText): string[] {
  const lines = (read('/proc/self/cgroup') ?? '').split('\n')
  const entries = lines.flatMap((line) => {
    const [, controllers, path] = /^\d+:([^:]*):(\/.*)$/.exec(line) ?? []
    return path === undefined ? [] : [{ controllers: controllers!, path }]
  })
  // Prefer a version 1 entry that lists the controller. The version 2 entry lists none.
  const entry =
    entries.find(({ controllers }) => controllers.split(',').includes(controller)) ??
    entries.find(({ controllers }) => controllers === '')
  if (entry === undefined) return []
  const root = entry.controllers === '' ? ROOT : `${ROOT}/${controller}`
  const names = entry.path.split('/').filter((name) => name !== '' && name !== '..')
  return [...names.map((_, up) => [root, ...names.slice(0, names.length - up)].join('/')), root]
}

/** Parses a limit. A group without a limit has 'max', or in version 1 a very large number. */
function limitIn(text: string | undefined): number {
  const limit = Number(text)
  return limit > 0 ? limit : Number.POSITIVE_INFINITY
}

export function readText(path: string): string | undefined {
  try {
    // Most of these files are missing, and an exception costs more than the check.
    return existsSync(path) ? readFileSync(path, 'utf8') : undefined
  } catch {
    return undefined
  }
}
