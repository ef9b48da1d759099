/**
 * Prepares the process of `cassio node` for the memory that the node has.
 *
 * glibc raises its threshold for mapping memory whenever a large buffer is freed. It then takes
 * such buffers from its heap and keeps their memory, for which a small node has no space. Only the
 * environment at the start of a process can fix the threshold, so a small node starts again.
 */
import { statSync } from 'node:fs'
import { collectWhenIdle, keepHeapTight, type Logger, NodeUsage, usesGlibc } from '@cassiopeia/env'
import type { Node } from '@cassiopeia/server'
import type { Io } from '../process/io'
import { splitList } from './node-flags'

export type Total = Pick<Node['context']['settings']['memory'], 'totalBytes' | 'source'>
type Flags = Readonly<Record<string, string | undefined>>

/** With a lower total, there is no space for the garbage that V8 and glibc would keep. */
const TIGHT_BYTES = 2 ** 30
/** glibc's own first threshold. */
export const MMAP_THRESHOLD = Object.freeze({
  MALLOC_MMAP_THRESHOLD_: '131072',
  // glibc may remove its variable for a program with privileges, which must not restart for ever.
  CASSIO_HAS_THRESHOLD: '1',
})

export function tuneMemory(total: Total): void {
  collectWhenIdle()
  if (total.totalBytes < TIGHT_BYTES) keepHeapTight()
}

/** Whether a node with this total needs `MMAP_THRESHOLD`. A share of the machine is no hard limit. */
export function needsMmapThreshold(total: Total, environment: Io['environment']): boolean {
  if (total.totalBytes >= TIGHT_BYTES || total.source === 'machine') return false
  const { MALLOC_MMAP_THRESHOLD_: threshold, GLIBC_TUNABLES: tunables = '' } = environment
  return !threshold && !tunables.includes('glibc.malloc.mmap_threshold=')
}

/** Whether this process must start again with `MMAP_THRESHOLD`. Warns if it should, and cannot. */
export function mustRestart(total: Total, flags: Flags, io: Io, logger: Logger): boolean {
  if (!needsMmapThreshold(total, io.environment) || !usesGlibc()) return false
  const isFirst = io.environment.CASSIO_HAS_THRESHOLD === undefined
  if (isFirst && new NodeUsage().memoryLimit().isDedicated && canReadAgain(flags)) return true
  logger.warn('with less than 1 GiB, overload with large values can exceed the memory', {
    advice: 'Give the node 1 GiB, or set MALLOC_MMAP_THRESHOLD_=131072 in its environment.',
  })
  return false
}

/** Whether another process finds the same files: pipes are used up, and descriptors are closed. */
export function canReadAgain(flags: Flags): boolean {
  const { config, secretFile, secretFileAlso = '' } = flags
  const read = [config ?? [], secretFile ?? [], splitList(secretFileAlso)].flat()
  const isDescriptor = (text: unknown) => /(^|,)\/(dev|proc\/self)\/fd\//.test(String(text))
  const isFile = (path: string) => statSync(path, { throwIfNoEntry: false })?.isFile()
  return !Object.values(flags).some(isDescriptor) && read.every(isFile)
}
