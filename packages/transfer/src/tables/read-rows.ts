/** Reads the rows of a table from CSV or JSON: from one file, or from all files of a directory. */
import { readdir, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Readable } from 'node:stream'
import { invalid } from '@cassiopeia/protocol'
import { openInput } from '../common/open-input'
import { PLAIN_LAYOUT } from '../formats/file-layout'
import { CommentFilter, ELEMENT_BYTES_MAX } from '../formats/json-text'
import { wholeLines } from '../formats/read-export'
import { guessFormat } from '../formats/read-records'
import { withHead } from '../formats/text-head'
import { csvRows, type FileRow, type RowReading } from './csv-rows'
import type { FileColumn } from './find-table'
import { located, ValueReader } from './read-value'

/** Matches JSON objects, but hardly a CSV row that begins with a map. */
const JSON_OBJECTS = /^[\s[]*\{(?:\s*\n\s*"|\s*".*[}\]],?\s*(?:\n|$))/

export interface RowSource {
  readonly rows: AsyncIterable<FileRow>
  /** The fraction that has been read; undefined for a pipe. */
  share(): number | undefined
}

export async function openRows(
  path: string,
  standardInput: () => Readable,
  columns: readonly FileColumn[],
  reading: RowReading,
): Promise<RowSource> {
  const info = path === '-' ? undefined : await stat(path)
  let files = [{ file: path, size: info?.isFile() ? info.size : 0 }]
  if (info?.isDirectory()) {
    files = []
    for (const name of (await readdir(path)).sort()) {
      const file = join(path, name)
      const isData =
        /^[^.].*(?<!\.import|\.part)\.(?:[ct]sv|jsonl?|ndjson)(?:\.\d+)?(?:\.gz|\.zstd?)?$/i.test(
          name,
        )
      const size = isData ? (await stat(file)).size : 0
      if (size > 0) files.push({ file, size })
      else reading.warnings.add(`${name} was left out: it is empty, or neither CSV nor JSON.`)
    }
    if (files.length === 0) throw invalid(`${path} has no files of CSV or JSON`)
  }
  const total = files.reduce((sum, { size }) => sum + size, 0)
  let bytesRead = () => 0
  async function* rows(): AsyncGenerator<FileRow> {
    for (const { file } of files) {
      const [name, before] = [basename(file), bytesRead()]
      const input = await openInput(file, standardInput)
      bytesRead = () => before + input.bytesRead()
      const format = reading.format ?? (/^output-\d{6}\./.test(name) ? 'dsbulk' : undefined)
      try {
        for await (const row of readRows(input.chunks, columns, { ...reading, format })) {
          if (file !== path) row.place = `${name}: ${row.place}`
          yield row
        }
      } catch (error) {
        throw file === path ? error : located(name, error)
      }
    }
    reading.layout?.noteUnseen(reading.warnings)
  }
  return { rows: rows(), share: () => (total === 0 ? undefined : bytesRead() / total) }
}

export function readRows(
  chunks: AsyncIterable<Buffer>,
  columns: readonly FileColumn[],
  reading: RowReading,
): AsyncGenerator<FileRow> {
  const read = (
    text: AsyncIterable<Buffer>,
    head: string,
    hasMark: boolean,
  ): AsyncIterable<FileRow> => {
    const { format } = reading
    const isCsv = format === 'csv' || format === 'cqlsh' || reading.columns !== undefined
    if (reading.columns !== undefined && format === undefined && JSON_OBJECTS.test(head)) {
      throw invalid(
        '--columns is for CSV, but the file is JSON',
        'Use --rename OLD=NEW, or --omit NAMES.',
      )
    }
    if (head.trim() === '') reading.warnings.add('The file is empty.')
    if (format === 'json' || (!isCsv && guessFormat(head) === 'json')) {
      return jsonRows(text, columns, { ...reading, format: format ?? 'json' })
    }
    // Exports and spreadsheets write a byte-order mark. cqlsh and DSBulk do not.
    return csvRows(text, head, columns, {
      ...reading,
      format: format ?? (hasMark ? 'csv' : format),
    })
  }
  return withHead(chunks, reading.encoding, read, { isAnyText: true })
}

/** Finds the objects of JSON Lines, or of an array. An object may take several lines. */
async function* jsonRows(
  chunks: AsyncIterable<Buffer>,
  columns: readonly FileColumn[],
  reading: RowReading,
): AsyncGenerator<FileRow> {
  const { layout = PLAIN_LAYOUT } = reading
  layout.refuseFor('JSON', ['header', 'null'])
  const [names, types] = [columns.map(({ name }) => name), columns.map(({ type }) => type)]
  const comments = new CommentFilter()
  // Each pattern passes over the text up to the next character that matters.
  const inObject = /[^"{}\n]*(?:"[^"\\\n]*(?:\\.[^"\\\n]*)*"[^"{}\n]*)*[\s\S]/y
  const between = /[ \t,]*[\s\S]/y
  let [line, firstLine, depth, arrays, elements, begun] = [1, 1, 0, 0, 0, '']
  for await (const { lines } of wholeLines(chunks)) {
    const text = comments.push(lines).toString()
    let from = 0
    for (let at = 0; at < text.length; ) {
      const pattern = depth > 0 ? inObject : between
      pattern.lastIndex = at
      pattern.test(text)
      at = pattern.lastIndex
      const symbol = text[at - 1]
      if (symbol === '\n') line++
      else if (symbol === '{') {
        if (depth++ === 0) [from, firstLine, begun] = [at - 1, line, '']
      } else if (symbol === '}' && depth > 0) {
        if (--depth > 0) continue
        const raw = begun + text.slice(from, at)
        const values = () => new ValueReader(raw, reading).fields(names, types, undefined, layout)
        yield { place: `line ${firstLine}${arrays > 0 ? `, element ${++elements}` : ''}`, values }
      } else if (symbol === '[' || symbol === ']') arrays += symbol === '[' ? 1 : -1
      else if (symbol !== ' ') {
        throw invalid(`line ${line}: ${depth > 0 ? 'a quote is not closed' : 'expected an object'}`)
      }
    }
    begun = depth > 0 ? begun + text.slice(from) : ''
    if (begun.length > ELEMENT_BYTES_MAX) break
  }
  if (depth > 0 || arrays !== 0) {
    throw invalid(`line ${firstLine}: a bracket is not closed, so the file may be cut off`)
  }
}
