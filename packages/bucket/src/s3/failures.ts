/**
 * Decides what to do after a request has failed. Pure.
 * @see https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html
 */
import { type HttpClientResponse, messageOf, systemCode } from '@cassiopeia/env'
import { isRegion } from './settings'
import { textOf } from './xml'

/**
 * What to do next about a failed request. `reason` completes an error message for the user.
 * 'expect-nothing' means to retry without the HTTP header `Expect`.
 */
export type Failure = { readonly reason: string } & (
  | { readonly next: 'retry'; readonly isUnreachable?: boolean; readonly isStall?: boolean }
  | {
      readonly next: 'renew-credentials' | 'bucket-in-host' | 'expect-nothing'
      readonly advice: string
    }
  | { readonly next: 'follow'; readonly location: string; readonly advice: string }
  | { readonly next: 'set-clock'; readonly serverMs: number; readonly advice: string }
  | { readonly next: 'set-region'; readonly region: string; readonly advice: string }
  | { readonly next: 'refuse' | 'archived'; readonly advice: string }
)

/** S3 error codes that come with a status below 500, but after which a retry may succeed. */
const TRANSIENT = [
  'BadDigest',
  'ConditionalRequestConflict',
  'IncompleteBody',
  'KMS.ThrottlingException',
  'OperationAborted',
  'RequestTimeout',
  'SlowDown',
  'TemporaryRedirect',
  'XAmzContentSHA256Mismatch',
]
const STALE_CREDENTIALS = [
  'ExpiredToken',
  'InvalidAccessKeyId',
  'InvalidToken',
  'TokenRefreshRequired',
]
/** Errors of servers that need the bucket in the host name. Each vendor has its own wording. */
const WANTS_HOST =
  /SecondLevelDomainForbidden|PathStyleDomainForbidden|virtual.host(ed)?.(style|domain)/i
const CHECK_KEYS =
  'Check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or the profile.'
const CHECK_PROXY = 'Check the login in HTTPS_PROXY or HTTP_PROXY, and what the proxy allows.'
const CHECK_ENCRYPTION =
  'Check CASSIO_S3_ENCRYPTION and CASSIO_S3_KMS_KEY. ' +
  'A key needs kms:GenerateDataKey and kms:Decrypt.'
const CHECK_SERVER = 'Check the address, AWS_ENDPOINT_URL, AWS_REGION and CASSIO_S3_ADDRESSING.'
const ADVICE: ReadonlyMap<string, string> = new Map([
  ['NoSuchBucket', 'Create the bucket, or correct its name.'],
  ['SignatureDoesNotMatch', CHECK_KEYS],
  ['InvalidStorageClass', 'Set CASSIO_S3_STORAGE_CLASS to a class that this server has.'],
  [
    'AccessDenied',
    'Allow s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject for these credentials. ' +
      "If the bucket's policy demands encryption, set CASSIO_S3_ENCRYPTION.",
  ],
])
/** A server's text is cut to this length in messages. */
const MESSAGE_LENGTH_MAX = 200

/** Returns the S3 error code in the body, such as 'NoSuchKey', or '' if there is none. */
export function errorCodeOf({ body }: HttpClientResponse): string {
  return textOf(body.toString(), 'Code') ?? ''
}

/** Judges an error response. @param region The region for which the request was signed. */
export function judgeResponse(response: HttpClientResponse, region: string): Failure {
  const { status, headers } = response
  const [code, xml] = [errorCodeOf(response), response.body.toString()]
  const text = [code, textOf(xml, 'Message')].filter(Boolean).join(': ')
  const reason = `the server answered ${status}${text && ` (${printable(text)})`}`
  const bucketRegion = headers['x-amz-bucket-region'] ?? textOf(xml, 'Region')
  if (
    status < 500 &&
    bucketRegion !== undefined &&
    bucketRegion !== region &&
    isRegion(bucketRegion)
  ) {
    return { next: 'set-region', region: bucketRegion, reason, advice: CHECK_SERVER }
  }
  const { location } = headers
  if (status < 400 && location !== undefined) {
    // Leave out the query, which may contain a signature.
    const moved = `${reason}, and redirects to ${printable(location.split('?')[0]!)}`
    const advice = 'If that is your server, name it in AWS_ENDPOINT_URL.'
    return status === 307 || status === 308
      ? { next: 'follow', location, reason: moved, advice }
      : { next: 'refuse', reason: moved, advice }
  }
  if (status < 500 && WANTS_HOST.test(text)) {
    const advice =
      'This server wants the bucket in the host name. Give AWS_ENDPOINT_URL a name without the ' +
      'bucket, and set CASSIO_S3_ADDRESSING=virtual.'
    return { next: 'bucket-in-host', reason, advice }
  }
  if (status === 417) return { next: 'expect-nothing', reason, advice: CHECK_SERVER }
  if (status === 407) return { next: 'refuse', reason, advice: CHECK_PROXY }
  const isBusy = status === 408 || status === 429 || (status >= 500 && status !== 501)
  if (isBusy || TRANSIENT.includes(code)) return { next: 'retry', reason }
  if (STALE_CREDENTIALS.includes(code))
    return { next: 'renew-credentials', reason, advice: CHECK_KEYS }
  if (code === 'InvalidObjectState') {
    const advice = 'The object is archived. Restore it, and change the lifecycle rule.'
    return { next: 'archived', reason, advice }
  }
  if (code === 'RequestTimeTooSkewed') {
    // biome-ignore lint/style/noRestrictedGlobals: parses a text, and reads no clock
    const serverMs = Date.parse(headers.date ?? '')
    const advice = "Set this machine's clock."
    return serverMs > 0
      ? { next: 'set-clock', serverMs, reason, advice }
      : { next: 'refuse', reason, advice }
  }
  // Use the HTTP status: servers differ in their error code for a revoked or rotated access key.
  const isDenied = status === 401 || status === 403
  const usual = ADVICE.get(code) ?? (isDenied ? CHECK_KEYS : CHECK_SERVER)
  const advice = /\bkms\b|encryption/i.test(text) ? CHECK_ENCRYPTION : usual
  return { next: isDenied ? 'renew-credentials' : 'refuse', reason, advice }
}

/** Judges a request that got no response. */
export function judgeError(error: unknown): Failure {
  const code = systemCode(error) ?? ''
  const reason = messageOf(error).trim() || code
  if (/CERT|SELF_SIGNED|UNABLE_TO_VERIFY/.test(code)) {
    const advice = "Check AWS_ENDPOINT_URL, or name the server's authority in AWS_CA_BUNDLE."
    return { next: 'refuse', reason, advice }
  }
  if (/^(EPROTO$|HPE_|ERR_SSL_WRONG)/.test(code)) {
    const advice = 'Check the port of AWS_ENDPOINT_URL, and whether it needs http: or https:.'
    return { next: 'refuse', reason, advice }
  }
  if (code === 'EPROXYREFUSED') return { next: 'refuse', reason, advice: CHECK_PROXY }
  if (code === 'ETIMEDOUT') return { next: 'retry', reason, isStall: true }
  if (code === 'ERR_INVALID_CHAR') return { next: 'refuse', reason, advice: CHECK_KEYS }
  return { next: 'retry', reason, isUnreachable: code === 'ENOTFOUND' || code === 'ECONNREFUSED' }
}

function printable(text: string): string {
  return text.replace(/\p{Cc}+/gu, ' ').slice(0, MESSAGE_LENGTH_MAX)
}
