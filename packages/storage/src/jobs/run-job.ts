/**
 * The entry point of the store's threads. `runStoreJob` dispatches a job to the file that
 * implements it. The jobs share these helpers: `JobOutput` tracks the tables that a job writes,
 * `JobPacer` limits its speed, and `MeteredDisk` counts its bytes. `StopAtDamageCursor` lets a job
 * continue after damage, and `DamagedRanges` says which partitions the damage affects.
 */
import { type Disk, parentOf, type WorkerContext, type WorkerMain } from '@cassiopeia/env'
import { runPurgeJob } from '../delete-log/purge-job'
import { RereadingDisk } from '../rereading-disk'
import { revivePosition, reviveTableInfo } from '../table/table-info'
import { runDigestPageJob } from './digest-page-job'
import { runExpiryJob } from './expiry-job'
import { runFlushJob } from './flush-job'
import type { StoreJob, TableRef } from './job'
import { runMergeJob } from './merge-job'
import { runVerifyJob } from './verify-job'

/** Outlives the jobs, so that a job that is tried again knows the unreadable sectors. */
const rereadingDisks = new WeakMap<Disk, RereadingDisk>()

export const runStoreJob: WorkerMain = (job: unknown, context: WorkerContext): Promise<unknown> => {
  const given = job as StoreJob
  const directory = parentOf(given.directory)
  let disk = rereadingDisks.get(context.disk)
  if (disk?.directory !== directory) {
    disk = new RereadingDisk({ disk: context.disk, timers: context.timers }, directory)
    rereadingDisks.set(context.disk, disk)
  }
  // A copy of the context would not receive messages or the cancellation.
  return dispatch(given, Object.assign(context, { disk })).catch(async (error: unknown) => {
    await disk.examining
    throw error
  })
}

function dispatch(given: StoreJob, context: WorkerContext): Promise<unknown> {
  switch (given.type) {
    case 'flush':
      return runFlushJob(given, context)
    case 'merge': {
      const inputs = reviveRefs(given.inputs)
      const purging = given.purging && { ...given.purging, data: reviveRefs(given.purging.data) }
      return runMergeJob({ ...given, inputs, covers: reviveRefs(given.covers), purging }, context)
    }
    case 'purge': {
      const inputs = reviveRefs(given.inputs)
      return runPurgeJob({ ...given, inputs, data: reviveRefs(given.data) }, context)
    }
    case 'verify':
      return runVerifyJob({ ...given, tables: reviveRefs(given.tables) }, context)
    case 'expiry':
      return runExpiryJob({ ...given, tables: reviveRefs(given.tables) }, context)
    case 'digest-page':
      return runDigestPageJob({ ...given, tables: reviveRefs(given.tables) }, context)
  }
}

/** Restores Buffers, which structured cloning has turned into Uint8Arrays. */
function reviveRefs(refs: readonly TableRef[]): TableRef[] {
  return refs.map(({ info, after, ...rest }) => ({
    info: reviveTableInfo(info),
    after: after === undefined ? undefined : revivePosition(after),
    ...rest,
  }))
}
