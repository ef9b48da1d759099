import { useEffect, useState } from 'preact/hooks'
import { type Problem, problemOf } from '../api/problem'
import { readSchema, runQuery, type SqlCell } from '../api/sql'
import { plural } from '../format'
import { ProblemNote } from '../parts/problem-note'
import { ScrollBox } from '../parts/scroll-box'
import { Table } from '../parts/table'
import { cellText, ROWS_SHOWN_MAX, SqlResult } from '../sql-result'

/** Changes are shown at this interval, so that hundreds a second do not keep the page busy. */
const SHOWN_EVERY_MS = 250

interface Run {
  readonly text: string
  readonly isLive: boolean
}

/** Runs a query, and follows its result. */
export function SqlView() {
  const [text, setText] = useState('')
  const [run, setRun] = useState<Run>()
  const [shown, setShown] = useState<{ readonly result: SqlResult }>()
  const [problem, setProblem] = useState<Problem>()

  useEffect(() => {
    if (run === undefined) return
    const aborter = new AbortController()
    const result = new SqlResult()
    let isChanged = false
    const show = () => {
      if (isChanged && result.seconds !== undefined) setShown({ result })
      isChanged = false
    }
    const timer = setInterval(show, SHOWN_EVERY_MS)
    setShown(undefined)
    setProblem(undefined)
    void runQuery(run.text, run.isLive, aborter.signal, (lines) => {
      for (const line of lines) result.take(line)
      isChanged = true
    })
      .catch((error: unknown) => aborter.signal.aborted || setProblem(problemOf(error)))
      .then(() => aborter.signal.aborted || setRun(undefined))
    return () => {
      aborter.abort()
      clearInterval(timer)
      show()
    }
  }, [run])

  const start = (event: Event, isLive: boolean) => {
    event.preventDefault()
    if (text.trim() !== '') setRun({ text, isLive })
  }
  return (
    <>
      <h1>SQL</h1>
      <p class="lead">
        Query SQL tables, once or as they change. SQL does not see CQL tables, which have their own
        view.
      </p>
      <form onSubmit={(event) => start(event, false)}>
        <textarea
          class="key"
          aria-label="Query"
          data-first
          rows={4}
          placeholder="SELECT …"
          spellcheck={false}
          autocapitalize="none"
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
          onKeyDown={(event) => {
            if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) start(event, false)
          }}
        />
        <div class="buttons">
          <button type="submit" class="main">
            Run
          </button>
          <button type="button" onClick={(event) => (run ? setRun(undefined) : start(event, true))}>
            {run === undefined ? 'Follow' : 'Stop'}
          </button>
          <span class="quiet">Ctrl-Enter runs the query.</span>
        </div>
      </form>
      <Schema />
      {problem !== undefined && <ProblemNote problem={problem} />}
      <p>
        <span role="status">{run !== undefined && (run.isLive ? 'Following. ' : 'Running… ')}</span>
        {shown !== undefined && summaryOf(shown.result)}
      </p>
      {shown !== undefined && <Rows result={shown.result} />}
    </>
  )
}

function summaryOf({ rows, changes }: SqlResult): string {
  const cut =
    rows.size > ROWS_SHOWN_MAX ? `; the first ${plural(ROWS_SHOWN_MAX, 'row')} are shown` : ''
  return `${plural(rows.size, 'row')}${changes > 0 ? `, ${plural(changes, 'change')}` : ''}${cut}.`
}

function Rows({ result }: { readonly result: SqlResult }) {
  const rows: [number, readonly SqlCell[]][] = []
  for (const row of result.rows) if (rows.push(row) === ROWS_SHOWN_MAX) break
  const isNumber = (cell: SqlCell | undefined) => ['number', 'bigint'].includes(typeof cell)
  const alignments = result.columns.map((_, i) =>
    rows.some(([, cells]) => isNumber(cells[i])) ? 'number' : '',
  )
  return (
    <Table
      label="Result"
      class="sql"
      columns={result.columns.map((title, i) => ({ title, class: alignments[i] }))}
    >
      <tbody>
        {rows.map(([id, cells]) => (
          <tr key={id}>
            {cells.map((cell, i) => (
              <td key={i} class={`key ${alignments[i]} ${cell === null ? 'quiet' : ''}`}>
                {cellText(cell)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </Table>
  )
}

/** Shows the schema only on request, because reading it makes the node start its SQL service. */
function Schema() {
  const [isOpen, setOpen] = useState(false)
  const [schema, setSchema] = useState<string | Problem>()
  useEffect(() => {
    if (!isOpen) return
    const aborter = new AbortController()
    const { signal } = aborter
    readSchema(signal).then(setSchema, (error) => signal.aborted || setSchema(problemOf(error)))
    return () => aborter.abort()
  }, [isOpen])
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>Tables</summary>
      {typeof schema === 'object' && <ProblemNote problem={schema} />}
      {schema === '' && (
        <p>
          There are none. To create some, type <code>cassio sql --schema FILE</code>.
        </p>
      )}
      {typeof schema === 'string' && schema !== '' && (
        <ScrollBox label="Schema">
          <pre>{schema}</pre>
        </ScrollBox>
      )}
    </details>
  )
}
