import type { HttpRequest } from '@cassiopeia/env'
import { INVALID } from './exchange/parameters'
import { HttpProblem } from './exchange/problem'

/**
 * Checks the rules of HTTP that Node.js's parser does not enforce. For example, a partial or
 * compressed body must not be stored as if it were the value that the client means. Pure.
 *
 * @throws HttpProblem 400, 415, 417, 501.
 * @see RFC 9112, sections 3.2 and 6.1; RFC 9110, sections 8.4, 10.1.1 and 14.5
 */
export function checkHeaders({
  httpVersion,
  headers,
  rawHeaders,
}: Pick<HttpRequest, 'httpVersion' | 'headers' | 'rawHeaders'>): void {
  if (headers.host === undefined && httpVersion === '1.1') {
    throw new HttpProblem(400, 'an HTTP/1.1 request needs a Host header', {}, INVALID)
  }
  // With several Host headers, a proxy and this node might each use a different one.
  const isHost = (name: string, i: number) => i % 2 === 0 && name.toLowerCase() === 'host'
  if (rawHeaders.filter(isHost).length > 1) {
    throw new HttpProblem(400, 'the request has several Host headers', {}, INVALID)
  }
  const { expect, 'transfer-encoding': coding = 'chunked' } = headers
  const encoding = headers['content-encoding'] || 'identity'
  if (expect !== undefined && expect.toLowerCase() !== '100-continue') {
    throw new HttpProblem(417, `"Expect: ${expect}" is not supported`, {}, INVALID)
  }
  if (headers['content-range'] !== undefined) {
    throw new HttpProblem(400, 'Content-Range is not supported: send the whole body', {}, INVALID)
  }
  if (encoding.toLowerCase() !== 'identity') {
    const message = `the Content-Encoding ${encoding} is not supported: send the body uncompressed`
    throw new HttpProblem(415, message, { 'Accept-Encoding': 'identity' })
  }
  if (coding.toLowerCase() !== 'chunked') {
    throw new HttpProblem(
      501,
      `the Transfer-Encoding ${coding} is not supported, only chunked`,
      {},
      INVALID,
    )
  }
}
