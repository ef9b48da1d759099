import { isUtf8 } from 'node:buffer'

/** Finds the credentials in the headers of a request. Pure. */

export interface HttpCredentials {
  readonly user?: string | undefined
  /** A password, a token or the secret. */
  readonly password: string | Buffer
  /** The password decoded as Latin-1, to be tried too. Set only if it is not valid UTF-8. */
  readonly passwordAlso?: string | undefined
}

type HeaderFields = Readonly<Record<string, string | readonly string[] | undefined>>

/**
 * Returns the first credentials that the request has, in this order: Bearer, the header
 * `X-Cask-Cluster-Secret`, the login cookie, Basic. Basic comes last, because a proxy in front of
 * the node may forward its own Basic password, which must not hide the caller's token.
 */
export function credentialsIn(
  headers: HeaderFields,
  cookieNames: readonly string[],
): HttpCredentials | undefined {
  const authorization = String(headers.authorization ?? '')
  if (/^bearer /i.test(authorization)) {
    return { password: textOf(authorization.slice('bearer '.length)).trim() }
  }
  // Programs written for Cask, a file store whose HTTP API a node also offers, use this header.
  const secret = headers['x-cask-cluster-secret']
  if (secret !== undefined) return { password: textOf(String(secret)) }
  const cookies = String(headers.cookie ?? '').split(/; */)
  for (const name of cookieNames) {
    const cookie = cookies.find((each) => each.startsWith(`${name}=`))
    if (cookie !== undefined) return { password: cookie.slice(name.length + 1) }
  }
  return /^basic /i.test(authorization) ? parseBasic(authorization) : undefined
}

/**
 * Parses Basic credentials. If the user name is empty, the password is a token or the secret. Basic
 * has no fixed encoding: most clients send UTF-8, and Python's `requests` sends Latin-1. The raw
 * bytes are always tried, because a password need not be text.
 * @see RFC 7617, appendix B.2
 */
function parseBasic(authorization: string): HttpCredentials {
  const bytes = Buffer.from(authorization.slice('basic '.length), 'base64')
  const colonAt = bytes.indexOf(':')
  const user = colonAt > 0 ? bytes.toString('utf8', 0, colonAt) : undefined
  const password = bytes.subarray(colonAt + 1)
  if (isUtf8(password)) return { user, password }
  return { user, password, passwordAlso: password.toString('latin1') }
}

/** Node.js decodes headers as Latin-1. This decodes them again if the bytes are valid UTF-8. */
function textOf(header: string): string {
  const bytes = Buffer.from(header, 'latin1')
  return isUtf8(bytes) ? bytes.toString('utf8') : header
}
