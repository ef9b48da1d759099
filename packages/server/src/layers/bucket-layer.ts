import { readChunkKey } from '@cassiopeia/files'
import { everySecond, type Layer, type LayerHost } from '@cassiopeia/kv'
import { BucketLoader } from '../services/bucket/bucket-loader'

/** Moves the chunks of files to an S3 bucket, and reads them from there. */
export function bucketLayer(host: LayerHost): Layer<BucketLoader> {
  const bucket = new BucketLoader(host)
  return {
    service: bucket,
    calls: [
      {
        methods: ['bucket-probe'],
        need: 'peer',
        peer: ({ from, params }) => bucket.readProbe(from, params),
      },
    ],
    provides: {
      findChunk(key) {
        const name = readChunkKey(key)
        return name && ((deadlineMs) => bucket.read(name, deadlineMs))
      },
      bucketReports: bucket,
    },
    jobs: [everySecond((nowMs) => bucket.tick(nowMs))],
    stop: { close: () => void bucket.close() },
  }
}
