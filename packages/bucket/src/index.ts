/**
 * Object storage for backups and files. `bucket.ts` is the interface. `s3/` and
 * `directory-bucket.ts` implement it. `testing/` has an in-memory bucket and a simulated S3 server.
 */
export { type BucketAddress, formatBucketAddress, parseBucketAddress } from '@cassiopeia/protocol'
export * from './bucket'
export { type OpenBucketOptions, openBucket } from './open-bucket'
export { MemoryBucket } from './testing/memory-bucket'
export { type S3Faults, SimS3, type SimS3Request } from './testing/sim-s3'
