import { isAscii } from 'node:buffer'
import type { FoundFile } from '@cassiopeia/files'
import contentDisposition from 'content-disposition'
import { etagOf } from '../exchange/conditions'
import { type Headers, HttpProblem } from '../exchange/problem'

/** The HTTP headers for a file. Pure. */

const BYTES = 'application/octet-stream'
/**
 * The types that browsers display without running scripts. Other types are downloaded, including
 * everything based on XML, which can be a page with scripts. A list of types is downloaded too,
 * because browsers follow its last entry.
 */
const SHOWN = /^(?!.*(xml|,.*\/))(image\/(?!svg)|audio\/|video\/|text\/plain\b|application\/pdf\b)/i

/**
 * The Content-Security-Policy for files that browsers display. A browser wraps such a file in a
 * page of its own, with a player or viewer. That page may load the file and nothing else. The
 * policy omits the `sandbox` directive of other answers, because that would break the page.
 */
const SHOWN_POLICY = [
  "default-src 'none'",
  "img-src 'self'",
  "media-src 'self'",
  "object-src 'self'",
  "style-src 'unsafe-inline'",
  "frame-ancestors 'none'",
].join('; ')

/** Returns the headers for a file. Name and type come from the latest upload that had them. */
export function fileHeaders({ sha256, record }: FoundFile): Headers {
  const { type, name } = record
  const isShown = SHOWN.test(type)
  const disposition = {
    type: isShown ? 'inline' : 'attachment',
    // An ASCII name for clients that cannot read the UTF-8 name, which the header also has.
    fallback: name.replaceAll(/[^\x20-\x7e]/g, '?'),
  }
  return {
    ETag: etagOf(sha256.toString('hex')),
    'Accept-Ranges': 'bytes',
    // Clients must revalidate: a file's content never changes, but the file may be deleted.
    'Cache-Control': 'private, no-cache',
    'Content-Type': type === '' ? BYTES : type,
    ...(isShown && { 'Content-Security-Policy': SHOWN_POLICY }),
    'Content-Disposition': contentDisposition(name === '' ? undefined : name, disposition),
  }
}

/**
 * Returns a Content-Type for plain text that begins with UTF-8 beyond ASCII, and else no header.
 * Browsers upload text without a charset, and detect other encodings, but not UTF-8.
 */
export function charsetHeader({ record }: FoundFile, firstBytes: Buffer): Headers {
  if (record.type !== 'text/plain' || isAscii(firstBytes)) return {}
  try {
    const stream = firstBytes.length < record.size
    new TextDecoder('utf-8', { fatal: true }).decode(firstBytes, { stream })
    return { 'Content-Type': 'text/plain; charset=utf-8' }
  } catch {
    return {}
  }
}

export function fileDocument({ sha256, record }: FoundFile): object {
  const { size, type, name, sha1, references, storedAtMs } = record
  return {
    key: sha256.toString('hex'),
    size,
    type: type === '' ? BYTES : type,
    ...(name !== '' && { name }),
    sha1: sha1.toString('hex'),
    references,
    storedAtMs,
  }
}

export interface Part {
  readonly status: 200 | 206
  readonly start: number
  /** The offset after the last byte. */
  readonly end: number
  readonly headers: Headers
}

/** `bytes=500-999`, `bytes=500-` or, for the last 500 bytes, `bytes=-500`. */
const RANGE = /^bytes=\s*(\d*)-(\d*)\s*$/i

/**
 * Returns the requested part of a file. If the request names several parts, or an invalid one, the
 * whole file is sent, as HTTP permits.
 * @throws HttpProblem 416.
 */
export function partOf(
  size: number,
  etag: string,
  range: string | undefined,
  ifRange: string | undefined,
): Part {
  const whole: Part = { status: 200, start: 0, end: size, headers: { 'Content-Length': size } }
  if (range === undefined || (ifRange !== undefined && ifRange.trim() !== etag)) return whole
  const [, first = '', last = ''] = RANGE.exec(range) ?? []
  const isRange = first === '' ? last !== '' : last === '' || Number(first) <= Number(last)
  if (!isRange) return whole
  const start = first === '' ? Math.max(0, size - Number(last)) : Number(first)
  const end = first === '' || last === '' ? size : Math.min(size, Number(last) + 1)
  if (start >= end) {
    const headers = { 'Content-Range': `bytes */${size}` }
    throw new HttpProblem(
      416,
      `the file has ${size} bytes, and none of them is in this range`,
      headers,
    )
  }
  const headers = {
    'Content-Length': end - start,
    'Content-Range': `bytes ${start}-${end - 1}/${size}`,
  }
  return { status: 206, start, end, headers }
}
