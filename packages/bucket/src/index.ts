/**
 * Buckets for backups and files. `bucket.ts` is the interface, `s3/` and `directory-bucket.ts`
 * implement it on the ports of env, and `testing/` has a model and a simulated server.
 */
export { type BucketAddress, formatBucketAddress, parseBucketAddress } from './address'
export * from './bucket'
export { type OpenBucketOptions, openBucket } from './open-bucket'
export { MemoryBucket } from './testing/memory-bucket'
export { type S3Faults, SimS3, type SimS3Request } from './testing/sim-s3'
