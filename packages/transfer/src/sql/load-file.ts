import { basename } from 'node:path'
import { invalid, type SqlSchemaAnswer, tokenizeSql } from '@cassiopeia/protocol'
import type { TableOptions } from '../formats/read-csv'
import { withHead } from '../formats/text-head'
import { type CsvTarget, loadCsv } from './load-csv'
import { loadDump } from './load-dump'
import { loadSqlite, SQLITE_MAGIC } from './load-sqlite'
import type { Staging } from './staging'

export interface FileOptions extends TableOptions {
  /** Undefined for a pipe. */
  readonly path: string | undefined
  /** The table for the rows of a CSV file. Default: the file's name. */
  readonly into: string | undefined
  readonly encoding: string | undefined
}

const DUMP_WORDS = /^(PRAGMA|BEGIN|CREATE|DROP|INSERT|REPLACE|SET)$/

/** Detects the kind of a file, and loads the file into the staging database. */
export async function loadFile(
  staging: Staging,
  chunks: AsyncGenerator<Buffer>,
  options: FileOptions & { schema: SqlSchemaAnswer; nextId: CsvTarget['nextId'] },
): Promise<void> {
  let magic = Buffer.alloc(0)
  while (magic.length < SQLITE_MAGIC.length) {
    const next = await chunks.next()
    if (next.done) break
    magic = Buffer.concat([magic, next.value])
  }
  const whole = (async function* (): AsyncGenerator<Buffer> {
    yield magic
    yield* chunks
  })()
  if (magic.subarray(0, SQLITE_MAGIC.length).equals(SQLITE_MAGIC)) {
    refuseTableOptions(options, 'an SQLite file')
    return loadSqlite(staging, whole, options.path)
  }
  const [stem, ...endings] = basename(options.path ?? '').split('.')
  const load = async function* (
    text: AsyncGenerator<Buffer>,
    head: string,
    hasByteOrderMark: boolean,
  ) {
    if (isDump(endings, head)) {
      refuseTableOptions(options, 'a dump')
      yield await loadDump(staging, text, head, options.schema.sql)
    } else {
      const table = options.into ?? stem!
      yield await loadCsv(staging, text, head, { ...options, table, hasByteOrderMark })
    }
  }
  for await (const _ of withHead(whole, options.encoding, load));
}

/** Whether the file is a dump and not CSV, judged by its extension, or else by its first word. */
function isDump(endings: readonly string[], head: string): boolean {
  const known = endings
    .map((each) => each.toLowerCase())
    .findLast((each) => /^(sql|csv|tsv)$/.test(each))
  if (known !== undefined) return known === 'sql'
  const [first, second] = tokenizeSql(head)
  return DUMP_WORDS.test(first?.text ?? '') && (second?.kind === 'word' || first!.text === 'BEGIN')
}

function refuseTableOptions(options: FileOptions, what: string): void {
  options.layout?.refuseFor(what)
  const flag = (['into', 'columns', 'separator', 'trim'] as const).find((name) => options[name])
  if (flag !== undefined) throw invalid(`--${flag} is for CSV, but the file is ${what}`)
}
