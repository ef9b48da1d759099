import { by, counter, gauge, type Metric } from './metric'

/** Metrics of files that move to an object store's bucket. Absent if no bucket is used. */
export const BUCKET_METRICS: readonly Metric[] = [
  gauge(
    'cassiopeia_bucket_files_bytes',
    'Large files of the cluster: stored in the bucket, waiting to move, and kept after their end.',
    ({ status }) => {
      const progress = status.files?.progress
      if (progress === undefined) return undefined
      const { bytes: stored, waitingBytes: waiting, keptBytes: kept } = progress
      return by('state', { stored, waiting, kept })
    },
  ),
  counter(
    'cassiopeia_bucket_moved_bytes',
    'Bytes of files that this node has moved out to a bucket, and back to the replicas.',
    ({ bucket }) => bucket && by('direction', { out: bucket.outBytes, back: bucket.backBytes }),
  ),
  counter(
    'cassiopeia_bucket_read_bytes',
    'Bytes of files that this node has read from a bucket.',
    ({ bucket }) => bucket?.readBytes,
  ),
  counter(
    'cassiopeia_bucket_failures',
    'Reads from a bucket and moves of files that have failed on this node.',
    ({ bucket }) => bucket?.failures,
  ),
]
