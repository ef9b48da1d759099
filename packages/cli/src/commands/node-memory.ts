/**
 * Tunes the process of `cassio node` to the node's memory budget.
 *
 * glibc raises its mmap threshold whenever a large buffer is freed. It then allocates such buffers
 * from its heap and keeps their memory, which a small node cannot afford. Only an environment
 * variable at process start can pin the threshold, so a small node restarts itself with it.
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
/** The environment variables that pin glibc's mmap threshold to its initial value. */
export const MMAP_THRESHOLD = Object.freeze({
  MALLOC_MMAP_THRESHOLD_: '131072',
  // Marks a restarted process, to prevent a restart loop. The variable above cannot serve as the
  // mark, because glibc may remove it for a privileged program.
  CASSIO_HAS_THRESHOLD: '1',
})

export function tuneMemory(total: Total): void {
  collectWhenIdle()
  if (total.totalBytes < TIGHT_BYTES) keepHeapTight()
}

/** Whether a node needs `MMAP_THRESHOLD`: an option or a container gives it under 1 GiB. */
export function needsMmapThreshold(total: Total, environment: Io['environment']): boolean {
  if (total.totalBytes >= TIGHT_BYTES || total.source === 'machine') return false
  const { MALLOC_MMAP_THRESHOLD_: threshold, GLIBC_TUNABLES: tunables = '' } = environment
  return !threshold && !tunables.includes('glibc.malloc.mmap_threshold=')
}

/** Whether to restart with `MMAP_THRESHOLD`. If a restart is needed but impossible, it warns. */
export function mustRestart(total: Total, flags: Flags, io: Io, logger: Logger): boolean {
  if (!needsMmapThreshold(total, io.environment) || !usesGlibc()) return false
  const isFirst = io.environment.CASSIO_HAS_THRESHOLD === undefined
  if (isFirst && new NodeUsage().memoryLimit().isDedicated && canReadAgain(flags)) return true
  logger.warn('with less than 1 GiB, overload with large values can exceed the memory', {
    advice: 'Give the node 1 GiB, or set MALLOC_MMAP_THRESHOLD_=131072 in its environment.',
  })
  return false
}

/** Whether a restarted process could read the same files. Pipes and descriptors would be gone. */
export function canReadAgain(flags: Flags): boolean {
  const { config, secretFile, secretFileAlso = '' } = flags
  const read = [config ?? [], secretFile ?? [], splitList(secretFileAlso)].flat()
  const isDescriptor = (text: unknown) => /(^|,)\/(dev|proc\/self)\/fd\//.test(String(text))
  const isFile = (path: string) => statSync(path, { throwIfNoEntry: false })?.isFile()
  return !Object.values(flags).some(isDescriptor) && read.every(isFile)
}
