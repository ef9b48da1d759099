import type { CassioClient } from '@cassiopeia/client'
import type { InPlaceCheck, InPlaceReport } from '../repository/files-in-place'
import type { SavedPoint } from '../repository/saved-point'
import { type Changes, isComplete } from './changes'
import { type RestoreOptions, restore } from './restore'

/** Shows that a point can be restored: it restores it, and then compares the result with it. */

export interface TestOptions
  extends Pick<RestoreOptions, 'ports' | 'scratch' | 'signal' | 'onPass' | 'ignoresSpace'> {
  /** Looks for the files that were left in place. Without it they are only counted. */
  readonly inPlace?: InPlaceCheck | undefined
}

export interface TestResult {
  readonly isPassed: boolean
  /** What the restore has written, and left out. */
  readonly restored: Changes
  /** What a second restore would change. */
  readonly compared: Changes
  /** The keys, files, users and keyspaces that are missing, different or surplus. */
  readonly differences: number
  readonly inPlace: InPlaceReport
  readonly restoreMs: number
  readonly compareMs: number
}

/**
 * @param client Root's client of an empty cluster that has a secret, and is thrown away afterwards.
 * @throws CassioError as `restore`.
 */
export async function testPoint(
  client: CassioClient,
  point: SavedPoint,
  options: TestOptions,
): Promise<TestResult> {
  const { clock } = options.ports
  const source = { address: 'test', choice: '', open: async () => point }
  const copies: (Buffer | undefined)[] = []
  const timed = async (isDryRun: boolean): Promise<[Changes, number]> => {
    const startMs = clock.monotonicMs()
    const result = await restore(client, source, {
      ...options,
      isDryRun,
      keyspace: point.only,
      replicas: { replicationFactor: 1 },
      trial: { onFileInPlace: (copy) => void (isDryRun || copies.push(copy && Buffer.from(copy))) },
      confirm: async () => true,
    })
    return [(result as { readonly changes: Changes }).changes, clock.monotonicMs() - startMs]
  }
  const [restored, restoreMs] = await timed(false)
  const [compared, compareMs] = await timed(true)
  const { keys, files, keyspaces, users } = compared
  // Nodes do not show the hashes of passwords, so a user can only be found missing.
  const differences = [keys, files, keyspaces].reduce(
    (sum, { added, changed, deleted }) => sum + added + changed + deleted,
    users.added,
  )
  const inPlace = (await options.inPlace?.check(copies)) ?? { count: copies.length, gone: 0 }
  const isPassed = differences + inPlace.gone === 0 && !inPlace.problem && isComplete(restored)
  return { isPassed, restored, compared, differences, inPlace, restoreMs, compareMs }
}
