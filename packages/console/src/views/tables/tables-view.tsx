import { useState } from 'preact/hooks'
import { listTables, type TableLine } from '../../api/tables'
import { formatBytes, formatCount } from '../../format'
import { ProblemNote } from '../../parts/problem-note'
import { numeric, Table } from '../../parts/table'
import { useAnswer } from '../../parts/use-answer'
import { fullNameOf, TableRows } from './table-rows'

/** Lists the CQL tables that the user may read, and shows the rows of one. */
export function TablesView() {
  const [chosen, setChosen] = useState<string>()
  const [filter, setFilter] = useState('')
  // Measuring takes longer, so the list is shown first.
  const listed = useAnswer((signal) => listTables(false, signal), [])
  const measured = useAnswer(
    listed.answer?.length ? (signal) => listTables(true, signal) : undefined,
    [listed.answer],
  )
  const tables = listed.answer && (measured.answer ?? listed.answer)
  const table = tables?.find((each) => fullNameOf(each) === chosen)
  if (table !== undefined) {
    return <TableRows key={chosen} table={table} onBack={() => setChosen(undefined)} />
  }

  const problem = listed.problem ?? measured.problem
  const wanted = filter.trim().toLowerCase()
  const shown = tables?.filter((each) => fullNameOf(each).toLowerCase().includes(wanted)) ?? []
  const isIncomplete = measured.answer?.some(({ bytes }) => bytes === undefined) === true
  return (
    <>
      <h1>CQL tables</h1>
      <p class="lead">The CQL tables that you may read, with their sizes and rows.</p>
      <div class="tools">
        {tables?.length !== 0 && (
          <label>
            Name
            <input
              class="key"
              data-first
              spellcheck={false}
              autocapitalize="none"
              value={filter}
              onInput={(event) => setFilter(event.currentTarget.value)}
            />
          </label>
        )}
        <button type="button" onClick={listed.again}>
          Refresh
        </button>
        <span role="status" class="quiet">
          {measured.isPending && shown.length > 0
            ? 'Measuring…'
            : isIncomplete && 'Some tables are not measured yet. Refresh continues with them.'}
        </span>
      </div>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {tables?.length === 0 && <NoTables />}
      {shown.length > 0 && <TableList tables={shown} onChoose={setChosen} />}
      {shown.length === 0 && Boolean(tables?.length) && (
        <p class="empty">No table has this text in its name.</p>
      )}
    </>
  )
}

function TableList(props: {
  readonly tables: readonly TableLine[]
  readonly onChoose: (fullName: string) => void
}) {
  const columns = ['Table', 'Primary key', ...['Columns', 'Partitions', 'Size'].map(numeric)]
  return (
    <>
      <Table label="Table of tables" columns={columns}>
        <tbody>
          {props.tables.map((table) => (
            <tr key={fullNameOf(table)}>
              <th scope="row">
                <button
                  type="button"
                  class="plain key"
                  onClick={() => props.onChoose(fullNameOf(table))}
                >
                  {fullNameOf(table)}
                </button>
              </th>
              <td class="key">
                <span class="preview primary-key">{primaryKeyOf(table)}</span>
              </td>
              <td class="number">{formatCount(table.columns.length)}</td>
              <td class="number">{formatCount(table.partitions)}</td>
              <td class="number">{formatBytes(table.bytes)}</td>
            </tr>
          ))}
        </tbody>
      </Table>
      <p class="quiet">
        Sizes are estimates of one copy, without compression. Deleted and expired rows count until
        their space is freed.
      </p>
    </>
  )
}

function primaryKeyOf({ columns }: TableLine): string {
  const namesOf = (wanted: string) =>
    columns.filter(({ kind }) => kind === wanted).map(({ name }) => name)
  const first = namesOf('partition')
  return [first.length > 1 ? `(${first.join(', ')})` : first[0], ...namesOf('clustering')].join(
    ', ',
  )
}

function NoTables() {
  const example = [
    'CREATE KEYSPACE shop',
    "  WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};",
    'CREATE TABLE shop.carts (user text, item text, count int, PRIMARY KEY (user, item));',
  ]
  return (
    <>
      <p>
        There are no tables yet, or none that you may read. To create one, connect to this node's
        port with <code>cassio cql</code>, <code>cqlsh</code> or a driver for Cassandra, and run:
      </p>
      <pre class="value">{example.join('\n')}</pre>
    </>
  )
}
