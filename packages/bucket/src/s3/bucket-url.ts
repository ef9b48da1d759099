/** Decides which URL the requests for a bucket go to. A bucket's URL ends with '/'. Pure. */
import type { ServerSettings } from './settings'

export const DEFAULT_REGION = 'us-east-1'

/** Matches all Amazon hosts, even customers' machines. Only `AMAZON_S3` is safe in a redirect. */
const AMAZON = /\.amazonaws\.com(\.cn)?$/
const AMAZON_S3 = /(^|\.)s3[.-]([\w-]+\.){0,2}amazonaws\.com(\.cn)?$/
/** The usual domains in which anyone may register a name, such as `com` and `co.uk`. */
const PUBLIC_DOMAIN = /^([^.]*|(ac|com?|edu|gov?|net?|org?)\.[a-z]{2})$/

/**
 * Returns the bucket's URL. By default, the bucket's name goes into the host name only for Amazon,
 * and only if Amazon's certificates cover the resulting host name. Otherwise the bucket's name goes
 * into the path. For a server that is an IP address, it always goes into the path.
 */
export function bucketUrl(bucket: string, settings: ServerSettings): URL {
  const { endpoint, region = DEFAULT_REGION, addressing = 'auto' } = settings
  const amazon = `https://s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`
  const server = new URL((endpoint?.href ?? amazon).replace(/\/*$/, '/'))
  const isInHost =
    addressing === 'auto'
      ? endpoint === undefined && /^[a-z0-9-]{3,63}$/.test(bucket)
      : addressing === 'virtual' && /^[a-z0-9.-]{3,63}$/.test(bucket) && !isIp(server)
  if (!isInHost) return new URL(`${server.href}${bucket}/`)
  server.hostname = `${bucket}.${server.hostname}`
  return server
}

/**
 * Returns the bucket's URL after a redirect. Requests carry data and a session token, so a redirect
 * must stay in the server's own domain, name the same object, and not go from TLS to plain HTTP.
 *
 * @param key The request's key, as it is written in the path.
 * @param server The URL before the first redirect. Later redirects must stay in its domain too.
 * @returns undefined if the redirect must not be followed.
 */
export function redirectedUrl(
  bucket: URL,
  key: string,
  location: string,
  server: URL = bucket,
): URL | undefined {
  if (!URL.canParse(location, bucket.href + key)) return undefined
  const to = new URL(location, bucket.href + key)
  const isSafe = to.protocol === 'https:' || to.protocol === bucket.protocol
  if (!isSafe || !isSibling(server, to)) return undefined
  const parts = (key === '' ? to.pathname.replace(/\/*$/, '/') : to.pathname).split('/')
  const found = parts.splice(-key.split('/').length).join('/')
  return decoded(found) === decoded(key) ? new URL(`${to.origin}${parts.join('/')}/`) : undefined
}

/** Whether the host `other` belongs to the same owner as `server`, judging by their names. */
function isSibling(server: URL, { hostname: other }: URL): boolean {
  const { hostname } = server
  if (other === hostname) return true
  if (isIp(server)) return false
  if (AMAZON.test(hostname)) return AMAZON_S3.test(other)
  const parent = hostname.replace(/^[^.]*\.?|\.$/g, '')
  const domain = PUBLIC_DOMAIN.test(parent) ? hostname : parent
  return `.${other.replace(/\.$/, '')}`.endsWith(`.${domain}`)
}

function isIp({ hostname }: URL): boolean {
  return /^(\[.*\]|[\d.]+)$/.test(hostname)
}

/** Decodes a path for comparison, because servers differ in which characters they escape. */
function decoded(path: string): string {
  return path.replace(/%([\da-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)))
}
