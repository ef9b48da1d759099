import { invalid, isObject } from '@cassiopeia/protocol'

export type Fields = Readonly<Record<string, unknown>>

/** It drops a byte-order mark. `decodeText` makes a decoder each time, too slowly for requests. */
const UTF8 = new TextDecoder('utf-8', { fatal: true })

/**
 * Decodes a body that holds JSON, SQL or CQL. It must be UTF-8, as RFC 8259 demands of JSON.
 * @throws CassioError CASSIO_INVALID.
 */
export function bodyText(body: Buffer): string {
  try {
    return UTF8.decode(body)
  } catch {
    throw invalid('the body is not UTF-8 text', 'Save it as UTF-8.')
  }
}

/**
 * Reads a body that must be one JSON object. Its errors never quote the body, which may contain a
 * password. Pure.
 * @param example A correct body, for the error.
 * @throws CassioError CASSIO_INVALID.
 */
export function parseObject(body: Buffer, example: string): Fields {
  const text = bodyText(body)
  try {
    const json: unknown = JSON.parse(text)
    if (isObject(json)) return json
  } catch {
    // Invalid JSON gets the same error as JSON that is not an object.
  }
  throw invalid(`the body must be JSON such as ${example}`)
}
