/**
 * Decides what to do after a request has failed. Pure.
 * @see https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html
 */
import { type HttpClientResponse, messageOf, systemCode } from '@cassiopeia/env'
import { textOf } from './xml'

/** `reason` is the end of a sentence for the user. */
export type Failure = { readonly reason: string } & (
  | { readonly next: 'retry'; readonly isUnreachable?: boolean }
  | { readonly next: 'renew-credentials'; readonly advice: string }
  | { readonly next: 'set-clock'; readonly serverMs: number; readonly advice: string }
  | { readonly next: 'set-region'; readonly region: string; readonly advice: string }
  | { readonly next: 'refuse'; readonly advice: string }
)

/** Codes below status 500 after which the same request may succeed. */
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
const CREDENTIALS = ['ExpiredToken', 'InvalidAccessKeyId', 'InvalidToken', 'TokenRefreshRequired']
const CHECK_KEYS = 'Check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN.'
const CHECK_SERVER = 'Check the address, AWS_ENDPOINT_URL and AWS_REGION.'
const ADVICE: ReadonlyMap<string, string> = new Map([
  ['NoSuchBucket', 'Create the bucket, or correct its name.'],
  ['SignatureDoesNotMatch', CHECK_KEYS],
  ['InvalidObjectState', 'The object is archived. Restore it, and change the lifecycle rule.'],
  [
    'AccessDenied',
    'Allow s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject for these credentials.',
  ],
])
/** A server's text is cut to this length in messages. */
const MESSAGE_LENGTH_MAX = 200

/** S3's code of an error, such as 'NoSuchKey'. Empty if the body has none. */
export function errorCodeOf({ body }: HttpClientResponse): string {
  return textOf(body.toString(), 'Code') ?? ''
}

/** @param region The region for which the request was signed. */
export function judgeResponse(response: HttpClientResponse, region: string): Failure {
  const { status, headers } = response
  const [code, xml] = [errorCodeOf(response), response.body.toString()]
  const text = [code, textOf(xml, 'Message')].filter(Boolean).join(': ')
  const printable = text.replace(/\p{Cc}+/gu, ' ').slice(0, MESSAGE_LENGTH_MAX)
  const reason = `the server answered ${status}${text && ` (${printable})`}`
  const right = headers['x-amz-bucket-region'] ?? textOf(xml, 'Region')
  if (status < 500 && right !== undefined && right !== region && isRegion(right)) {
    return { next: 'set-region', region: right, reason, advice: CHECK_SERVER }
  }
  const isBusy = status === 408 || status === 429 || (status >= 500 && status !== 501)
  if (isBusy || TRANSIENT.includes(code)) return { next: 'retry', reason }
  if (CREDENTIALS.includes(code)) return { next: 'renew-credentials', reason, advice: CHECK_KEYS }
  if (code === 'RequestTimeTooSkewed') {
    // biome-ignore lint/style/noRestrictedGlobals: parses a text, and reads no clock
    const serverMs = Date.parse(headers.date ?? '')
    const advice = "Set this machine's clock."
    return serverMs > 0
      ? { next: 'set-clock', serverMs, reason, advice }
      : { next: 'refuse', reason, advice }
  }
  const advice = ADVICE.get(code) ?? (status === 403 ? CHECK_KEYS : CHECK_SERVER)
  return { next: 'refuse', reason, advice }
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
  if (code === 'ERR_INVALID_CHAR') return { next: 'refuse', reason, advice: CHECK_KEYS }
  return { next: 'retry', reason, isUnreachable: code === 'ENOTFOUND' || code === 'ECONNREFUSED' }
}

/** A region becomes part of a host name, so a server must not be able to name another host. */
export function isRegion(text: string): boolean {
  return /^[\w-]{1,40}$/.test(text)
}
