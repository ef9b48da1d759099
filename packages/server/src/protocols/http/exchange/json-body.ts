import { decodeText, invalid, isObject } from '@cassiopeia/protocol'

export type Fields = Readonly<Record<string, unknown>>

/**
 * Decodes a body that holds JSON, SQL or CQL. A literal in a statement may have zero bytes.
 * @throws CassioError CASSIO_INVALID.
 */
export function bodyText(body: Buffer): string {
  return decodeText(body, { what: 'the body', mayHaveZeros: true })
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
