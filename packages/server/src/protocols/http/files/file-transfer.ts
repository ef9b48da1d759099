import {
  checkTerms,
  type FileName,
  type FileWriter,
  type FoundFile,
  readFileName,
} from '@cassiopeia/files'
import { checkIfMatch, isNotModified } from '../exchange/conditions'
import type { Exchange } from '../exchange/exchange'
import { decodePercent, INVALID } from '../exchange/parameters'
import { type Headers, HttpProblem } from '../exchange/problem'
import { charsetHeader, fileHeaders, partOf } from './file-headers'
import type { FileServices } from './file-services'
import { isForm, readForm } from './read-form'

/** `curl --data-binary` sends this type for everything, so it counts as no type. */
const CURL_DEFAULT_TYPE = 'application/x-www-form-urlencoded'

/**
 * Stores the body of a request as a file.
 * @param key The key that the file must have, if the client has sent it.
 * @throws HttpProblem, CassioError, CallerGone. In this case nothing is stored.
 */
export function receiveFile(
  services: FileServices,
  exchange: Exchange,
  { name = '', key }: { readonly name?: string; readonly key?: string } = {},
): Promise<{ readonly file: FoundFile; readonly isNew: boolean }> {
  const wanted = key === undefined ? undefined : readFileName(key)
  if (wanted?.hash === 'sha1')
    throw new HttpProblem(400, 'the parameter key must be a SHA-256', {}, INVALID)
  const take = async (terms: { type: string; name: string }, parts: AsyncIterable<Buffer>) => {
    checkTerms(terms)
    const writer = services.files.writer(terms)
    try {
      for await (const part of parts) await writer.write(part)
      const { sha256, record, isNew } = await writer.finish(1, wanted?.digest)
      return { file: { sha256, record }, isNew }
    } catch (error) {
      cancel(writer)
      throw error
    }
  }
  return services.upload(exchange, () => {
    if (isForm(exchange)) return readForm(exchange, ({ parts, ...terms }) => take(terms, parts))
    const type = exchange.header('content-type') ?? ''
    services.files.checkSize(exchange.bodyBytes ?? 0)
    return take({ type: type.startsWith(CURL_DEFAULT_TYPE) ? '' : type, name }, exchange.parts())
  })
}

/** Cancels in the background. If that fails, `Files.sweep` removes the chunks later. */
function cancel(writer: FileWriter): void {
  writer.cancel().catch(() => {})
}

/** @throws HttpProblem 404 if there is no such file; CassioError. */
export async function findFile(services: FileServices, exchange: Exchange): Promise<FoundFile> {
  const file = await services.files.find(nameIn(exchange))
  if (file === undefined) throw noFile()
  return file
}

/** @throws CassioError CASSIO_INVALID if the path does not contain a valid key. */
export function nameIn({ pathVariables }: Exchange): FileName {
  return readFileName(decodePercent(pathVariables.key ?? '').toString('utf8'))
}

export function noFile(): HttpProblem {
  return new HttpProblem(404, 'there is no such file')
}

export const OTHER_FILE = "If-Match does not name the file's ETag, which is its SHA-256"

/**
 * Sends a file, or the requested part of it. The answer begins when the first chunk was read and
 * verified. If a later chunk cannot be read, the answer is cut off, so that the client does not
 * think it complete.
 */
export async function sendFile(
  services: FileServices,
  exchange: Exchange,
  file: FoundFile,
  extraHeaders: Headers = {},
): Promise<void> {
  const commonHeaders = { ...fileHeaders(file), ...extraHeaders }
  const etag = String(commonHeaders.ETag)
  checkIfMatch(exchange.header('if-match'), [etag], OTHER_FILE)
  if (isNotModified(exchange.header('if-none-match'), etag)) {
    exchange.send(304, commonHeaders)
    return
  }
  // Range only applies to GET. HEAD describes the whole file.
  const range = exchange.isHead ? undefined : exchange.header('range')
  const ifRange = exchange.header('if-range')
  const part = partOf(file.record.size, etag, range, ifRange)
  const headers = { ...commonHeaders, ...part.headers }
  if (exchange.isHead) {
    exchange.send(part.status, headers)
    return
  }
  await services.download(exchange, file, async (found) => {
    for await (const bytes of services.files.read(found, part.start, part.end)) {
      await exchange.untilMemoryFor(bytes.length)
      if (!exchange.isAnswered) {
        const charset = part.status === 200 && charsetHeader(file, bytes)
        exchange.begin(part.status, { ...headers, ...charset })
      }
      await exchange.write(bytes)
    }
    if (!exchange.isAnswered) exchange.begin(part.status, headers)
    exchange.end()
  })
}
