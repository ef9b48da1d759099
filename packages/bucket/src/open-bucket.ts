import type { Ports } from '@cassiopeia/env'
import { CassioError, parseBucketAddress } from '@cassiopeia/protocol'
import type { Bucket } from './bucket'
import { DirectoryBucket } from './directory-bucket'
import { S3Bucket } from './s3/s3-bucket'
import type { Variables } from './s3/settings'

export interface OpenBucketOptions {
  /** The environment variables. The `AWS_*` variables give the server, region and credentials. */
  readonly variables?: Variables | undefined
}

/**
 * Opens s3://BUCKET/PREFIX or a directory. It sends no request, and needs no `close`.
 * @throws CassioError CASSIO_CONFIG if the address or a variable is malformed. The first request
 *   reads AWS's profile, and may reject with that code too.
 */
export function openBucket(text: string, ports: Ports, options: OpenBucketOptions = {}): Bucket {
  const address = parseBucketAddress(text)
  if (address.kind === 'directory') return new DirectoryBucket(address.path, ports)
  const { http } = ports
  if (http === undefined) throw new CassioError('CASSIO_CONFIG', `${text} needs the port "http"`)
  return new S3Bucket(address, options.variables ?? {}, { ...ports, http })
}
