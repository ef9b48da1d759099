/** Prepares the process of `cassio node` for the memory that the node has. */
import { collectWhenIdle, keepHeapTight, type Logger } from '@cassiopeia/env'
import type { Node } from '@cassiopeia/server'
import type { Io } from '../process/io'

type Total = Pick<Node['context']['settings']['memory'], 'totalBytes' | 'source'>

/** With a lower total, there is no space for the garbage that V8 and glibc would keep. */
const TIGHT_BYTES = 2 ** 30

export function tuneMemory(total: Total, environment: Io['environment'], logger: Logger): void {
  collectWhenIdle()
  if (total.totalBytes < TIGHT_BYTES) keepHeapTight()
  if (process.platform !== 'linux' || !needsMmapThreshold(total, environment)) return
  logger.warn('with less than 1 GiB, overload with large values can exceed the memory', {
    advice: 'Give the node 1 GiB, or set MALLOC_MMAP_THRESHOLD_=131072 in its environment.',
  })
}

/**
 * Whether the node should have been started with a fixed threshold for glibc's `malloc`. Otherwise
 * glibc raises it, takes large buffers from its heap, and keeps their memory. A running process
 * cannot change that without native code. A share of the machine is no hard limit.
 */
export function needsMmapThreshold(total: Total, environment: Io['environment']): boolean {
  if (total.totalBytes >= TIGHT_BYTES || total.source === 'machine') return false
  const { MALLOC_MMAP_THRESHOLD_: threshold, GLIBC_TUNABLES: tunables = '' } = environment
  return !threshold && !tunables.includes('glibc.malloc.mmap_threshold=')
}
