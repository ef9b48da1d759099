import { useEffect, useRef, useState } from 'preact/hooks'
import {
  type RowPage,
  readRows,
  type TableColumn,
  type TableLine,
  type TableValue,
} from '../../api/tables'
import { formatBytes, formatCount, plural } from '../../format'
import { ProblemNote } from '../../parts/problem-note'
import { ScrollBox } from '../../parts/scroll-box'
import { Table } from '../../parts/table'
import { useAnswer } from '../../parts/use-answer'

const NUMBER_TYPE = /^(tinyint|smallint|int|bigint|varint|counter|float|double|decimal)$/
const KIND_NAMES: Readonly<Record<TableColumn['kind'], string>> = {
  partition: ', partition key',
  clustering: ', clustering',
  static: ', static',
  regular: '',
}

/** Which rows are wanted, and where each page so far begins. */
interface Browsing {
  readonly partition: readonly string[] | undefined
  readonly starts: readonly { readonly after?: string; readonly index: number }[]
}

function firstPageOf(partition: readonly string[] | undefined): Browsing {
  return { partition, starts: [{ index: 0 }] }
}

export function fullNameOf({ keyspace, name }: TableLine): string {
  return `${keyspace}.${name}`
}

/** Shows a table's definition, and its rows a page at a time. */
export function TableRows(props: { readonly table: TableLine; readonly onBack: () => void }) {
  const { table } = props
  const keyColumns = table.columns.filter(({ kind }) => kind === 'partition')
  const [texts, setTexts] = useState(() => keyColumns.map(() => ''))
  const [browsing, setBrowsing] = useState(() => firstPageOf(undefined))
  const { partition, starts } = browsing
  const { after, index } = starts.at(-1)!
  // An answer names its request, because it stays on the page while the next one is read.
  const { answer, problem, isPending } = useAnswer(
    async (signal) => ({ ...(await readRows(table, partition, after, signal)), browsing }),
    [browsing],
  )
  const heading = useRef<HTMLHeadingElement>(null)
  useEffect(() => heading.current?.focus(), [])

  const page = answer?.browsing === browsing ? answer : undefined
  const isOnlyPage = starts.length === 1 && page?.next === undefined
  const show = (event: Event) => {
    event.preventDefault()
    setBrowsing(firstPageOf(texts.every((text) => text === '') ? undefined : texts))
  }
  return (
    <>
      <p>
        <button type="button" class="plain" onClick={props.onBack}>
          All tables
        </button>
      </p>
      <h1 class="found" ref={heading} tabIndex={-1}>
        {fullNameOf(table)}
      </h1>
      {table.bytes !== undefined && (
        <p class="lead">
          About {formatBytes(table.bytes)} in {plural(table.partitions ?? 0, 'partition')}.
        </p>
      )}
      {table.indexes?.map(({ name, isBuilt, progress, bytes }) => (
        <p key={name}>
          The index <code>{name}</code> is {isBuilt ? '' : `${Math.floor(progress * 100)}% `}built,
          and has about {formatBytes(bytes)} on all nodes together.
        </p>
      ))}
      <details>
        <summary>Definition</summary>
        <ScrollBox label="Definition">
          <pre>{table.definition}</pre>
        </ScrollBox>
      </details>
      <form class="tools" onSubmit={show}>
        {keyColumns.map(({ name, type }, at) => (
          <label key={name}>
            {name}
            <input
              class="key"
              data-first={at === 0 || undefined}
              placeholder={type}
              spellcheck={false}
              autocapitalize="none"
              value={texts[at]}
              onInput={({ currentTarget: { value } }) =>
                setTexts(texts.map((text, i) => (i === at ? value : text)))
              }
            />
          </label>
        ))}
        <button type="submit">Show</button>
        <span class="quiet">Give a partition key, or none for all rows.</span>
      </form>
      {problem !== undefined && !isPending && <ProblemNote problem={problem} />}
      {answer !== undefined && answer.rows.length > 0 && <Rows page={answer} />}
      {page?.rows.length === 0 && isOnlyPage ? (
        <p class="empty">
          {partition !== undefined ? (
            'No row has this partition key.'
          ) : (
            <>
              The table has no rows. Add some with <code>INSERT</code>, in <code>cassio cql</code>{' '}
              or through a driver.
            </>
          )}
        </p>
      ) : (
        <nav class="pages" aria-label="Pages of rows">
          <button
            type="button"
            disabled={starts.length === 1}
            onClick={() => setBrowsing({ partition, starts: starts.slice(0, -1) })}
          >
            Previous
          </button>
          <span role="status">
            {page ? rangeOf(page, index, isOnlyPage) : isPending && 'Reading…'}
          </span>
          <button
            type="button"
            disabled={answer?.next === undefined}
            onClick={() => {
              if (page?.next === undefined) return
              const start = { after: page.next, index: index + page.rows.length }
              setBrowsing({ partition, starts: [...starts, start] })
            }}
          >
            Next
          </button>
        </nav>
      )}
    </>
  )
}

function rangeOf({ rows, next }: RowPage, index: number, isOnlyPage: boolean): string {
  if (isOnlyPage) return plural(rows.length, 'row')
  if (rows.length > 0)
    return `Rows ${formatCount(index + 1)} to ${formatCount(index + rows.length)}`
  return next === undefined ? 'No more rows' : 'Only deleted rows on this page'
}

function Rows({ page: { columns, rows } }: { readonly page: RowPage }) {
  const alignments = columns.map(({ type }) => (NUMBER_TYPE.test(type) ? 'number' : ''))
  const titles = columns.map(({ name, type, kind }, at) => ({
    class: alignments[at],
    title: (
      <>
        <strong class="key">{name}</strong>
        {type}
        {KIND_NAMES[kind]}
      </>
    ),
  }))
  return (
    <Table label="Table of rows" class="sql rows" columns={titles}>
      <tbody>
        {rows.map((row, i) => (
          <tr key={i}>
            {row.map((value, at) => (
              <td key={at} class={`key ${alignments[at]}`}>
                <ValueCell value={value} />
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </Table>
  )
}

/** The column may cut the text further, so the tooltip repeats it. */
function ValueCell({ value }: { readonly value: TableValue }) {
  if (value === null) return <i class="quiet">null</i>
  const text = typeof value === 'string' ? value : `${value.text}…`
  return (
    <span title={text}>
      {typeof value !== 'string' && <span class="kind">{formatBytes(value.bytes)}</span>}
      {text.replace(/\r?\n/g, '↵')}
    </span>
  )
}
