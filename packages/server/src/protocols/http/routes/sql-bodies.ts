import {
  InexactNumberError,
  invalid,
  isObject,
  readJson,
  type SqlParameter,
  type SqlStatement,
  writeJson,
} from '@cassiopeia/protocol'
import { bodyText } from '../exchange/json-body'

/**
 * Parses the bodies of SQL requests. A body is SQL text, or JSON in the format of Corrosion (a
 * replicated SQLite whose clients can use these routes). SQL never begins like JSON. All functions
 * are pure, and throw CassioError CASSIO_INVALID.
 */

const FORMS = '"SQL", ["SQL", [1, 2]], ["SQL", {":name": 1}] or {"query": "SQL", "params": [1]}'

export function parseStatement(body: Buffer): SqlStatement {
  return statementOf(parseBody(body))
}

export function parseStatements(body: Buffer): SqlStatement[] {
  const json = parseBody(body)
  return Array.isArray(json) ? json.map(statementOf) : [statementOf(json)]
}

/** Parses a schema, which is sent as one SQL text or as a list of statements. */
export function parseSchema(body: Buffer): string {
  return parseStatements(body)
    .map(({ sql }) => sql)
    .join('\n;\n')
}

function parseBody(body: Buffer): unknown {
  const text = bodyText(body)
  // SQLite ends a text at a zero byte, so it could take this one for an empty schema.
  if (text.slice(0, 2).includes('\0')) throw invalid('the body is UTF-16', 'Save it as UTF-8.')
  if (!/^\s*["[{]/.test(text)) return text
  try {
    return readJson(text)
  } catch (error) {
    if (error instanceof InexactNumberError) throw invalid(error.message)
    throw invalid(`the body is not valid JSON; a statement is ${FORMS}`)
  }
}

function statementOf(json: unknown): SqlStatement {
  const [sql, params, surplus]: unknown[] = Array.isArray(json)
    ? json
    : isObject(json)
      ? [json.query, json.params ?? json.named_params]
      : [json]
  if (typeof sql === 'string' && surplus === undefined) {
    if (params === undefined || params === null) return { sql }
    if (Array.isArray(params)) return { sql, params: params.map(parameterOf) }
    if (isObject(params)) {
      const named = Object.entries(params).map(([name, each]) => [name, parameterOf(each)])
      return { sql, params: Object.fromEntries(named) }
    }
  }
  throw invalid(`a statement must be ${FORMS}`)
}

/** Converts JSON to a parameter. A list of bytes becomes a BLOB; other lists or objects, text. */
function parameterOf(json: unknown): SqlParameter {
  if (typeof json !== 'object' || json === null) return json as SqlParameter
  const isByte = (each: unknown) => typeof each === 'number' && (each & 0xff) === each
  if (Array.isArray(json) && json.every(isByte)) return Buffer.from(json)
  try {
    return writeJson(json)
  } catch {
    throw invalid('a parameter is nested too deeply')
  }
}
