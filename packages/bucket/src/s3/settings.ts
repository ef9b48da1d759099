import type { AwsCredentials } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { isRegion } from './failures'

export type Variables = Readonly<Record<string, string | undefined>>

/** The settings in AWS's usual environment variables. */
export interface S3Settings {
  /** Another server than Amazon's. */
  readonly endpoint: URL | undefined
  /** The first guess. A server that names the bucket's region corrects it. */
  readonly region: string
  /** Absent if AWS's chain is to find them. */
  readonly credentials: AwsCredentials | undefined
  readonly caFile: string | undefined
}

/** @throws CassioError CASSIO_CONFIG */
export function readSettings(variables: Variables): S3Settings {
  // A secret that was made with `echo`, or a file with CRLF, leaves white space at the end.
  const read = (name: string): string | undefined => variables[name]?.trim() || undefined
  const endpoint = read('AWS_ENDPOINT_URL_S3') ?? read('AWS_ENDPOINT_URL')
  if (
    endpoint !== undefined &&
    !(/^https?:\/\/[^@?#]+$/i.test(endpoint) && URL.canParse(endpoint))
  ) {
    refuse('AWS_ENDPOINT_URL is not the address of a server', 'Write it as https://HOST:PORT.')
  }
  const region = read('AWS_REGION') ?? read('AWS_DEFAULT_REGION') ?? 'us-east-1'
  if (!isRegion(region)) refuse('AWS_REGION is not a region', 'Write it like eu-west-1.')
  const [accessKeyId, secretAccessKey] = [read('AWS_ACCESS_KEY_ID'), read('AWS_SECRET_ACCESS_KEY')]
  if ((accessKeyId === undefined) !== (secretAccessKey === undefined)) {
    refuse('only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set', 'Set both, or none.')
  }
  const sessionToken = read('AWS_SESSION_TOKEN')
  const session = sessionToken === undefined ? {} : { sessionToken }
  return {
    endpoint: endpoint === undefined ? undefined : new URL(endpoint),
    region,
    credentials:
      accessKeyId && secretAccessKey ? { accessKeyId, secretAccessKey, ...session } : undefined,
    caFile: read('AWS_CA_BUNDLE'),
  }
}

/**
 * The address of a bucket, which ends with '/'. Amazon wants the bucket in the host name, unless
 * its certificates cannot cover that name. Other servers have it in the path.
 */
export function bucketUrl(bucket: string, endpoint: URL | undefined, region: string): URL {
  if (endpoint !== undefined) return new URL(`${endpoint.href.replace(/\/+$/, '')}/${bucket}/`)
  const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`
  const isLabel = /^[a-z0-9-]{3,63}$/.test(bucket)
  return new URL(isLabel ? `https://${bucket}.${host}/` : `https://${host}/${bucket}/`)
}

function refuse(message: string, advice: string): never {
  throw new CassioError('CASSIO_CONFIG', message, { advice })
}
