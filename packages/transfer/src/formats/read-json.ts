import { TextDecoder } from 'node:util'
import { abbreviate, exactNumber, InexactNumberError, invalid } from '@cassiopeia/protocol'
import { unlessBad } from './bad-lines'
import { PLAIN_LAYOUT } from './file-layout'
import { ELEMENT_BYTES_MAX, JSON_VALUES_MAX, TOO_MANY_ELEMENTS } from './json-text'
import type { RecordBatches, TransferEntry, TransferRecord } from './lines'
import { entryOfLine, entryOfRow, type Row, type RowShape, typedValue } from './rows'

/**
 * Reads entries from JSON, one at a time. By `kind`, the input is an array of objects, one object
 * with a property for each key, or a sequence of objects as in JSON lines.
 *
 * @throws CassioError CASSIO_INVALID naming the element.
 */
export async function* readJson(
  chunks: AsyncIterable<Buffer>,
  kind: 'array' | 'object' | 'lines',
  shape: RowShape,
): RecordBatches {
  const { TokenParser, TokenType } = load()
  const tokenizer = makeTokenizer(kind)
  const separator = kind === 'lines' ? { separator: '' } : {}
  const path = kind === 'lines' ? '$' : '$.*'
  const parser = new TokenParser({ paths: [path], keepStack: false, ...separator })
  const { layout = PLAIN_LAYOUT, badLines } = shape
  let count = 0
  let bytesSinceElement = 0
  let [values, isStored] = [0, true]
  let batch: TransferRecord[] = []
  parser.onValue = ({ value, key }) => {
    count += 1
    values = 0
    isStored = true
    bytesSinceElement = 0
    const location = locationOf(count, kind === 'object' ? key : undefined)
    const read = (): TransferRecord => {
      const member = { key: String(key), value: layout.objectOf(value, location()) }
      const entry =
        kind === 'object'
          ? entryOfMember(member, shape, location())
          : entryOfElement(rowOf(member.value, location()), shape, location())
      return { ...entry, location }
    }
    batch.push(...unlessBad(badLines, read))
  }
  // A parsed value takes far more memory than its text, so values are counted as they arrive.
  // Fields that are not stored do not count against the limit.
  const rowDepth = kind === 'lines' ? 1 : 2
  let [depth, name] = [0, '']
  tokenizer.onToken = (parsed) => {
    const { token } = parsed
    const opens = token === TokenType.LEFT_BRACE || token === TokenType.LEFT_BRACKET
    if (opens) depth++
    else if (token === TokenType.RIGHT_BRACE || token === TokenType.RIGHT_BRACKET) depth--
    else if (depth === rowDepth && token === TokenType.STRING) name = parsed.value as string
    else if (depth === rowDepth && token === TokenType.COLON) {
      const stored = layout.nameOf(name)?.toLowerCase()
      isStored = stored !== undefined && stored === (shape.valueColumn?.toLowerCase() ?? stored)
    }
    if (isStored && (opens || token === TokenType.COMMA) && ++values > JSON_VALUES_MAX) {
      throw invalid(`element ${count + 1}: ${TOO_MANY_ELEMENTS}`, 'Split it among several keys.')
    }
    parser.write(parsed)
  }
  parser.onEnd = () => {}
  tokenizer.onEnd = () => {}
  const explain = (error: unknown): unknown => {
    if (error instanceof InexactNumberError) {
      return invalid(`element ${count + 1}: ${error.message}`, InexactNumberError.advice)
    }
    if ((error as Error).name === 'CassioError') return error
    const { message } = error as Error
    if (/^Unexpected RIGHT_.* in state (?:VALUE|KEY)$/.test(message)) {
      return invalid(
        `after element ${count}: there is a comma before a closing bracket`,
        'Remove it.',
      )
    }
    return invalid(`after element ${count}: ${message}`, ADVICE)
  }
  for await (const chunk of chunks) {
    bytesSinceElement += chunk.length
    try {
      if (chunk.length > 0) tokenizer.write(chunk)
    } catch (error) {
      throw explain(error)
    }
    if (bytesSinceElement > ELEMENT_BYTES_MAX) {
      throw invalid(`element ${count + 1} is longer than ${ELEMENT_BYTES_MAX} bytes`)
    }
    yield batch
    batch = []
  }
  try {
    if (!tokenizer.isEnded) tokenizer.end()
    if (!parser.isEnded) parser.end()
  } catch (error) {
    throw explain(error)
  }
  yield batch
}

const ADVICE = 'The file is cut off or not valid JSON. Save or copy it again.'

/** Loads the JSON parser on demand. */
function load(): typeof import('@streamparser/json') {
  return require('@streamparser/json') as typeof import('@streamparser/json')
}

function makeTokenizer(kind: 'array' | 'object' | 'lines') {
  const { Tokenizer } = load()
  class ExactTokenizer extends Tokenizer {
    override parseNumber(text: string): number {
      return exactNumber(text) as number
    }
  }
  const tokenizer = new ExactTokenizer(kind === 'lines' ? { separator: '' } : {})
  // The tokenizer decodes a string in pieces, and its own decoder drops U+FEFF from the start of
  // each. No option changes that.
  const { bufferedString } = tokenizer as unknown as { bufferedString: { decoder: TextDecoder } }
  bufferedString.decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
  return tokenizer
}

function locationOf(count: number, key: unknown): () => string {
  return () => (key === undefined ? `element ${count}` : `element ${count}, ${abbreviate(key)},`)
}

/** Converts an element. Recognises our own output (commands, `GET /v1/keys`) by its field names. */
function entryOfElement(row: Row, shape: RowShape, location: string): TransferEntry {
  return entryOfLine(row, shape, location) ?? entryOfRow(row, shape, location)
}

function rowOf(value: unknown, location: string): Row {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Row
  throw invalid(
    `${location} is not an object: ${abbreviate(value)}`,
    'Each element needs fields for the key and the value.',
  )
}

function entryOfMember(
  { key, value }: { key: string; value: unknown },
  shape: RowShape,
  location: string,
) {
  if (shape.valueColumn === undefined) return { key, value: typedValue(value, shape, location) }
  const { value: picked } = entryOfRow(
    { ...rowOf(value, location), '': key },
    { ...shape, keyColumn: '' },
    location,
  )
  return { key, value: picked }
}
