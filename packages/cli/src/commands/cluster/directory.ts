import { existsSync } from 'node:fs'
import { isDiskFull, nodePorts } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { statePath } from '../../local-cluster/state-file'
import { configError } from '../secret'

/**
 * Runs `work` while no other `cassio cluster` command uses `directory`.
 *
 * If the disk is full, the lock file cannot be written. If the directory already has a cluster,
 * `work` then runs unlocked, so that starting and stopping still work. Each node has its own lock.
 *
 * @throws CassioError CASSIO_LOCKED when another command uses the directory.
 */
export async function whileLocked<Result>(
  directory: string,
  work: () => Promise<Result>,
): Promise<Result> {
  const { disk } = nodePorts()
  const release = await lock(directory, disk)
  try {
    return await work()
  } finally {
    await release()
  }
}

async function lock(
  directory: string,
  disk: ReturnType<typeof nodePorts>['disk'],
): Promise<() => Promise<void>> {
  if (directory === '') throw configError('--data is empty; give a directory')
  try {
    await disk.makeDirectory(directory)
    const held = await disk.lock(`${directory}/cluster.lock`)
    return () => held.release()
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (isDiskFull(error) && existsSync(statePath(directory))) return async () => {}
    if (code !== 'ELOCKED') throw unusable(directory, error as NodeJS.ErrnoException)
    throw new CassioError(
      'CASSIO_LOCKED',
      `another cassio cluster command is using ${directory} (${message}); wait until it has finished`,
    )
  }
}

const REASONS: Readonly<Record<string, string>> = Object.freeze({
  EACCES: 'this user has no permission to write there',
  EPERM: 'this user has no permission to write there',
  EROFS: 'the file system is read-only',
  EEXIST: 'it is a file',
  ENOTDIR: 'part of the path is a file',
  ENOSPC: 'the disk is full',
})

function unusable(directory: string, { code, message }: NodeJS.ErrnoException): CassioError {
  const reason = REASONS[code ?? '']
  return configError(
    `the directory ${directory} cannot be used: ${reason === undefined ? '' : `${reason}; `}${message}`,
    'choose another directory with --data, or correct this one',
  )
}
