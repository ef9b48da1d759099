/**
 * Tunes the process of `cassio node` to the node's memory budget.
 *
 * glibc raises its mmap threshold whenever a large buffer is freed. It then allocates such buffers
 * from its heap and keeps their memory. It also spreads threads over many arenas, each of which
 * keeps what was freed in it. A small node can afford neither. Only environment variables at
 * process start can change that, so a small node restarts itself with them.
 */
import { statSync } from 'node:fs'
import { collectWhenIdle, keepHeapTight, type Logger, NodeUsage, usesGlibc } from '@cassiopeia/env'
import type { Node } from '@cassiopeia/server'
import type { Io } from '../process/io'
import { splitList } from './node-flags'

export type Total = Pick<Node['context']['settings']['memory'], 'totalBytes' | 'source'>
type Flags = Readonly<Record<string, string | undefined>>

/** A node with less memory than this cannot afford the garbage that V8 and glibc would keep. */
const TIGHT_BYTES = 2 ** 30
/** The settings of glibc for a small node. A user can give each by its variable or its tunable. */
const MALLOC_SETTINGS = Object.freeze([
  { variable: 'MALLOC_MMAP_THRESHOLD_', tunable: 'glibc.malloc.mmap_threshold', value: '131072' },
  { variable: 'MALLOC_ARENA_MAX', tunable: 'glibc.malloc.arena_max', value: '1' },
])
/**
 * Marks a restarted process, to prevent a restart loop. The settings cannot serve as the mark,
 * because glibc may remove them for a privileged program.
 */
const RESTART_MARK = 'CASSIO_HAS_MALLOC_SETTINGS'

type Variables = Readonly<Record<string, string>>

export function tuneMemory(total: Total): void {
  collectWhenIdle()
  if (total.totalBytes < TIGHT_BYTES) keepHeapTight()
}

/**
 * Returns the variables to add to the environment of a node to which an option or a container gives
 * under 1 GiB. Returns undefined if it needs none. A setting that the user has made is kept.
 */
export function missingMallocSettings(
  total: Total,
  environment: Io['environment'],
): Variables | undefined {
  if (total.totalBytes >= TIGHT_BYTES || total.source === 'machine') return undefined
  const missing = MALLOC_SETTINGS.filter(
    ({ variable, tunable }) =>
      !environment[variable] && !environment.GLIBC_TUNABLES?.includes(`${tunable}=`),
  )
  if (missing.length === 0) return undefined
  const variables = Object.fromEntries(missing.map(({ variable, value }) => [variable, value]))
  return { ...variables, [RESTART_MARK]: '1' }
}

/** Returns the variables to restart with, if any. If that restart is impossible, it warns. */
export function restartVariables(
  total: Total,
  flags: Flags,
  io: Io,
  logger: Logger,
): Variables | undefined {
  const variables = missingMallocSettings(total, io.environment)
  if (variables === undefined || !usesGlibc()) return undefined
  const isFirst = io.environment[RESTART_MARK] === undefined
  if (isFirst && new NodeUsage().memoryLimit().isDedicated && canReadAgain(flags)) return variables
  const settings = MALLOC_SETTINGS.map(({ variable, value }) => `${variable}=${value}`)
  logger.warn('with less than 1 GiB, lasting load or large values can exceed the memory', {
    advice: `Give the node 1 GiB, or set ${settings.join(' and ')} in its environment.`,
  })
  return undefined
}

/** Whether a restarted process could read the same files. Pipes and descriptors would be gone. */
export function canReadAgain(flags: Flags): boolean {
  const { config, secretFile, secretFileAlso = '' } = flags
  const read = [config ?? [], secretFile ?? [], splitList(secretFileAlso)].flat()
  const isDescriptor = (text: unknown) => /(^|,)\/(dev|proc\/self)\/fd\//.test(String(text))
  const isFile = (path: string) => statSync(path, { throwIfNoEntry: false })?.isFile()
  return !Object.values(flags).some(isDescriptor) && read.every(isFile)
}
