import { useState } from 'preact/hooks'
import type { Collection } from '../api/collection'
import { readItems } from '../api/items'
import type { KeyName } from '../api/key-name'
import { previewOf } from '../api/value-preview'
import { useKeyspace } from '../parts/keyspace-choice'
import { ProblemNote } from '../parts/problem-note'
import { ScrollBox } from '../parts/scroll-box'
import { useAnswer } from '../parts/use-answer'

interface CollectionPagesProps {
  readonly name: KeyName
  readonly type: Collection['type']
  /** The page is read again when this changes. */
  readonly etag: string
}

const PAGE_ITEMS = 50
const COLUMNS: Readonly<Record<Collection['type'], readonly string[]>> = {
  hash: ['Field', 'Value'],
  list: ['Element'],
  set: ['Member'],
  sortedSet: ['Member', 'Score'],
  stream: ['Id', 'Fields'],
}

/** The items of a collection that is too large to be shown whole, a page at a time. */
export function CollectionPages({ name, type, etag }: CollectionPagesProps) {
  const keyspace = useKeyspace()
  /** The cursors that led to this page. */
  const [cursors, setCursors] = useState<readonly string[]>([])
  const from = cursors.at(-1) ?? ''
  const { answer, problem, isPending } = useAnswer(
    (signal) => readItems(keyspace, name, from, PAGE_ITEMS, signal),
    [from, etag],
  )
  const next = answer?.cursor
  return (
    <>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {answer !== undefined && answer.collection === undefined && (
        <p class="empty">The collection was replaced. Go back to its first page.</p>
      )}
      <ScrollBox label="Table of items">
        <table>
          <thead>
            <tr>
              {COLUMNS[type].map((column) => (
                <th scope="col" key={column}>
                  {column}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {answer?.items.map((item, row) => (
              <tr key={row}>
                {cellsOf(item).map((cell, column) => (
                  <td key={column}>
                    <span class="key preview">{previewOf(cell).text}</span>
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </ScrollBox>
      <nav class="buttons" aria-label="Pages of items">
        <button type="button" disabled={cursors.length === 0} onClick={() => setCursors([])}>
          First
        </button>
        <button
          type="button"
          disabled={cursors.length === 0}
          onClick={() => setCursors(cursors.slice(0, -1))}
        >
          Previous
        </button>
        <span role="status">Page {cursors.length + 1}</span>
        <button
          type="button"
          disabled={next === undefined}
          onClick={() => isPending || setCursors([...cursors, next!])}
        >
          Next
        </button>
      </nav>
    </>
  )
}

function cellsOf(item: unknown): readonly unknown[] {
  if (Array.isArray(item)) return item
  const isEntry = typeof item === 'object' && item !== null && 'id' in item && 'fields' in item
  return isEntry ? [item.id, item.fields] : [item]
}
