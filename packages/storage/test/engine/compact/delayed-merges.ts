import type { WorkerHandle } from '@cassiopeia/env'
import type { StorePorts } from '../../../src'
import type { MergeJob, StoreJob } from '../../../src/jobs/job'

/** Ports on which each merge waits for `delay`, after the store has described it. */
export function withDelayedMerges(
  ports: StorePorts,
  delay: (job: MergeJob) => Promise<void> | undefined,
): StorePorts {
  const { workers } = ports
  const start: typeof workers.start = (entry): WorkerHandle =>
    workers.start({
      ...entry,
      run: async (job, context) => {
        if ((job as StoreJob).type === 'merge') await delay(job as MergeJob)
        return entry.run(job, context)
      },
    })
  return { ...ports, workers: { start, allocate: (bytes) => workers.allocate(bytes) } }
}
