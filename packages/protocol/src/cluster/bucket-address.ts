import { CassioError } from '../common/errors'

/** Where a bucket's objects are stored. `prefix` is empty, or ends with '/'. */
export type BucketAddress =
  | { readonly kind: 's3'; readonly bucket: string; readonly prefix: string }
  | { readonly kind: 'directory'; readonly path: string }

/** An S3 key has at most 1,024 bytes. This leaves 256 for the object's name after the prefix. */
const PREFIX_BYTES_MAX = 768
/** More lenient than AWS's rule for new buckets: old buckets and other servers allow more. */
const BUCKET_NAME = /^[a-z0-9][\w.-]{1,253}[a-z0-9]$/i
/**
 * Matches a URL scheme. A scheme needs at least two letters, because `C:` is a Windows drive. One
 * slash after the colon is enough, because a shell or `path.join` may turn `//` into `/`.
 */
const SCHEME = /^([a-z][a-z0-9+.-]+):\/|^(s3):/i

/**
 * Reads s3://BUCKET/PREFIX, or the path of a directory.
 * @throws CassioError CASSIO_CONFIG for any other scheme, which is never taken for a directory.
 */
export function parseBucketAddress(text: string): BucketAddress {
  const refuse = (reason: string, advice: string): never => {
    throw new CassioError('CASSIO_CONFIG', `${JSON.stringify(text)} ${reason}`, { advice })
  }
  const usual = 'Write s3://BUCKET/PREFIX, or the path of a directory.'
  if (text === '') refuse('is not an address', usual)
  if (!SCHEME.test(text)) return { kind: 'directory', path: text.replace(/(?<=[^/])\/+$/, '') }
  if (!/^s3:\/\//i.test(text)) {
    const advice = `${usual} AWS_ENDPOINT_URL names another server than Amazon's.`
    refuse('is not the address of an S3 bucket', advice)
  }
  const [bucket = '', ...rest] = text.slice('s3://'.length).split('/')
  if (/[@:]/.test(bucket)) {
    // The text may contain a password, so the message does not quote it.
    throw new CassioError('CASSIO_CONFIG', 'an S3 address cannot have a port or credentials', {
      advice: 'Set AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead.',
    })
  }
  if (!BUCKET_NAME.test(bucket)) refuse('does not begin with the name of a bucket', usual)
  const parts = rest.filter((part) => part !== '')
  if (parts.some((part) => /^\.\.?$|[\p{Cc}\p{Cs}?]/u.test(part))) {
    refuse('has ".", "..", "?" or a control character in its prefix', 'Choose another prefix.')
  }
  const prefix = parts.map((part) => `${part}/`).join('')
  if (Buffer.byteLength(prefix) > PREFIX_BYTES_MAX) {
    refuse(`has a prefix of more than ${PREFIX_BYTES_MAX} bytes`, 'Choose a shorter prefix.')
  }
  return { kind: 's3', bucket, prefix }
}

/** Returns the canonical spelling of an address. */
export function formatBucketAddress(address: BucketAddress): string {
  if (address.kind === 'directory') return address.path
  return `s3://${address.bucket}/${address.prefix}`.slice(0, -1)
}
