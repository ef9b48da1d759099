/** Runs statements of CQL, and the commands of cqlsh that files and habits need. */
import { createReadStream } from 'node:fs'
import { addAbortSignal, type Readable } from 'node:stream'
import {
  CqlError,
  CqlErrorCode,
  CqlLevel,
  type CqlResult,
  type CqlSession,
  loadClient,
  type ScriptStatement,
  StatementSplitter,
} from '@cassiopeia/cql'
import { invalid } from '@cassiopeia/protocol'
import { renderRows } from '../output/transfer'
import { renderMessage } from '../output/value'
import { abortable } from '../process/signals'
import { readLines } from '../text-input/read-lines'
import type { VerbCall } from '../verbs/verb'
import { explained, levelNamed } from './open-session'
import { csvPage, jsonPage, tablePage } from './render-page'

const PAGE_ROWS = 1_000
/** Stops a file that runs itself by `SOURCE`. */
const SOURCE_DEPTH_MAX = 16

/** A command, and its argument without a comment behind it. */
const COMMAND =
  /^\s*(consistency|serial\s+consistency|source|paging|help|exit|quit|copy|tracing|expand|capture|login|show)\b\s*('(?:[^']|'')*'|[^\s;/-]*)(.*)$/is
const ONLY_COMMENT = /^\s*(?:(?:--|\/\/).*|\/\*.*\*\/\s*)?$/s

const HELP = `A statement ends with a semicolon, and may have several lines. There are also:
  DESCRIBE KEYSPACES | TABLES | SCHEMA | NAME
  USE KEYSPACE
  CONSISTENCY [LEVEL]           show or set the consistency level
  SERIAL CONSISTENCY [LEVEL]    the same for conditions
  PAGING ROWS                   set the size of pages
  SOURCE 'FILE'                 run the statements of a file
  EXIT`

/** Collects lines into statements. As in cqlsh, a command on its own line needs no semicolon. */
export class StatementLines {
  private readonly splitter = new StatementSplitter()

  get isOpen(): boolean {
    return this.splitter.isOpen
  }

  push(line: string): ScriptStatement[] {
    const isCommand = !this.isOpen && COMMAND.test(line)
    const statements = this.splitter.push(`${line}\n`)
    return isCommand && statements.length === 0 ? this.splitter.push(';') : statements
  }

  end(): ScriptStatement[] {
    return this.splitter.end()
  }
}

export class CqlShell {
  level: CqlLevel
  /** Whether `EXIT` has run. */
  hasEnded = false
  /** Whether the last statement had a condition that did not hold. */
  wasNotApplied = false
  private serialLevel: CqlLevel = CqlLevel.SERIAL
  private pageRows = PAGE_ROWS
  private hasPrinted = false

  constructor(
    private readonly call: VerbCall,
    readonly session: CqlSession,
  ) {
    this.level = levelNamed(call.request.consistency ?? 'LOCAL_QUORUM')
  }

  /**
   * Runs the statements of a stream as they arrive, until one fails.
   * @param name Names the stream in errors. Without it, errors have no line.
   */
  async runScript(
    input: Readable,
    name: string | undefined,
    signal: AbortSignal,
    depth = 0,
  ): Promise<void> {
    for await (const { text, line } of statementsOf(addAbortSignal(signal, input), name)) {
      try {
        await this.run(text, signal, depth)
      } catch (error) {
        throw name === undefined ? explained(error) : located(error, name, line)
      }
      if (this.hasEnded) return
    }
  }

  runFile(path: string, signal: AbortSignal, depth = 0): Promise<void> {
    return this.runScript(createReadStream(path), path, signal, depth)
  }

  async run(text: string, signal: AbortSignal, depth = 0): Promise<void> {
    const [, word, argument = '', rest = ''] = COMMAND.exec(text) ?? []
    if (word === undefined) return this.runStatement(text, signal)
    const command = word.toUpperCase().replace(/\s+/, ' ')
    const { call } = this
    if (command === 'COPY') {
      const advice = 'Write CSV by cassio cql --csv "SELECT …". Load it by cqlsh or DSBulk.'
      throw invalid('COPY is a command of cqlsh', advice)
    }
    if (/^(TRACING|EXPAND|CAPTURE|LOGIN|SHOW)$/.test(command)) {
      throw invalid(`${command} is a command of cqlsh; HELP lists the commands here`)
    }
    if (command === 'HELP') return call.print(HELP, { help: HELP })
    if (!ONLY_COMMENT.test(rest) || (command === 'SOURCE' && !argument.startsWith("'"))) {
      throw invalid(
        command === 'SOURCE' ? "expected SOURCE 'FILE'" : `${command} has too many words`,
      )
    }
    if (command === 'SOURCE') {
      if (depth === SOURCE_DEPTH_MAX) throw invalid(`SOURCE is nested ${depth} times`)
      await this.runFile(argument.slice(1, -1).replaceAll("''", "'"), signal, depth + 1)
    } else if (command === 'PAGING') {
      // Results are always read in pages, and printed without a pause.
      if (/^[1-9]\d{0,5}$/.test(argument)) this.pageRows = Number(argument)
      else if (!/^(on|off)$/i.test(argument)) throw invalid('PAGING needs a number of rows')
    } else if (command.endsWith('CONSISTENCY')) {
      const field = command === 'CONSISTENCY' ? 'level' : 'serialLevel'
      if (argument !== '') this[field] = levelNamed(argument)
      else await call.print(nameOfLevel(this[field]), { consistency: nameOfLevel(this[field]) })
    } else this.hasEnded = true
  }

  private async runStatement(text: string, signal: AbortSignal): Promise<void> {
    const { call, session, level, serialLevel, pageRows: pageSize } = this
    const pages = loadClient().pagesOf({ level, serialLevel, pageSize }, (options) =>
      abortable(session.query(text, [], options), signal),
    )
    let count: number | undefined
    this.wasNotApplied = false
    for await (const page of pages) {
      for (const warning of page.warnings)
        call.note(`warning: ${renderMessage(warning)}`, { warning })
      if (page.kind !== 'rows') return
      // Pages may be empty. The header is printed with the first row, or else at the end.
      if (page.rows.length === 0 && (count !== undefined || page.pagingState)) continue
      this.wasNotApplied = page.columns[0]?.name === '[applied]' && page.rows[0]?.[0]?.[0] === 0
      await call.printRaw(Buffer.from(this.render(page, count === undefined)))
      count = (count ?? 0) + page.rows.length
      if (call.io?.outputLost.aborted) return
    }
    if (call.isWatched && /^select\b/i.test(text)) call.note(renderRows(count ?? 0))
  }

  private render(page: CqlResult, isFirst: boolean): string {
    const { input, style, io } = this.call
    const isStart = !this.hasPrinted
    this.hasPrinted = true
    if (input.flag('json')) return jsonPage(page)
    if (!input.flag('csv')) return (isFirst ? '' : '\n') + tablePage(page, style)
    const text = csvPage(page, isFirst)
    const isOnTerminal = io === undefined ? this.call.isWatched : io.output.isTTY
    if (isOnTerminal) return renderMessage(text.replaceAll('\r\n', '\n'))
    // Excel recognises UTF-8 by the byte-order mark.
    return isStart ? `\ufeff${text}` : text
  }
}

export function nameOfLevel(level: CqlLevel): string {
  return Object.entries(CqlLevel).find(([, each]) => each === level)![0]
}

async function* statementsOf(input: Readable, name = ''): AsyncGenerator<ScriptStatement> {
  const lines = new StatementLines()
  try {
    for await (const line of readLines(input, { what: 'the script' })) yield* lines.push(line.text)
  } catch (error) {
    if (!(error instanceof Error && 'syscall' in error)) throw explained(error, name && `${name}: `)
    throw invalid(`${name} cannot be read: ${error.message}`)
  }
  yield* lines.end()
}

/** A syntax error has its line within the statement, which becomes the line of the file. */
function located(error: unknown, name: string, line: number): unknown {
  const isSyntax = error instanceof CqlError && error.code === CqlErrorCode.syntax
  const found = isSyntax ? /^line (\d+):\d+ /.exec(error.message) : null
  if (found === null) return explained(error, `${name}:${line}: `)
  const message = (error as Error).message.slice(found[0].length)
  return invalid(`${name}:${line + Number(found[1]) - 1}: ${message}`)
}
