import { useState } from 'preact/hooks'
import { READ_MAX } from '../../api/browse'
import type { Collection } from '../../api/collection'
import { findItem, readItems } from '../../api/items'
import type { KeyName } from '../../api/key-name'
import { formatCount } from '../../format'
import { type Item, itemOf, TYPE_WORDS } from '../../item-edits'
import { Dialog } from '../../parts/dialog'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'
import { useAnswer } from '../../parts/use-answer'
import { ItemEditor } from './item-editor'
import { ItemTable } from './item-table'
import { RemoveItemDialog } from './remove-item-dialog'

interface CollectionItemsProps {
  readonly name: KeyName
  readonly collection: Collection
  /** The collection's version. The page of items is read again when the version changes. */
  readonly etag: string
  readonly mayWrite: boolean
  /** @param said What has changed, as a sentence. */
  readonly onChange: (said: string) => void
}

const PAGE_ITEMS = 50

/** Where a page begins. A small collection arrives in one answer, which may fill several pages. */
interface Start {
  readonly cursor: string
  /** How many items of the answer for `cursor` belong to earlier pages. */
  readonly skipped: number
  /** How many items all earlier pages had. */
  readonly index: number
}

const FIRST: readonly Start[] = [{ cursor: '', skipped: 0, index: 0 }]

interface Page {
  readonly items: readonly Item[]
  /** Where each page up to this one begins. Absent for the result of a search. */
  readonly starts?: readonly Start[]
  readonly next?: Start | undefined
  readonly note?: string | undefined
}

/** The items of a collection of any size, a page at a time. */
export function CollectionItems(props: CollectionItemsProps) {
  const { name, collection, etag, mayWrite, onChange } = props
  const { type, count } = collection
  const words = TYPE_WORDS[type]
  const keyspace = useKeyspace()
  const [starts, setStarts] = useState(FIRST)
  const [isReverse, setReverse] = useState(false)
  const [draft, setDraft] = useState('')
  const [wanted, setWanted] = useState('')
  const [dialog, setDialog] = useState<{ readonly item?: Item; readonly isRemoval?: true }>()

  const readPage = async (signal: AbortSignal): Promise<Page> => {
    const { cursor, skipped, index } = starts.at(-1)!
    const limit = Math.min(skipped + PAGE_ITEMS, READ_MAX)
    const query = { from: cursor, limit, isReverse: isReverse && type === 'stream' }
    const answer = await readItems(keyspace, name, query, signal)
    if (answer.collection?.type !== type) {
      return { items: [], starts, note: 'The collection was replaced. Go back to its first page.' }
    }
    const own = answer.items.slice(skipped, skipped + PAGE_ITEMS)
    const end = skipped + own.length
    const next =
      end < answer.items.length
        ? { cursor, skipped: end, index: index + own.length }
        : answer.cursor === undefined
          ? undefined
          : { cursor: answer.cursor, skipped: 0, index: index + own.length }
    const isUnsure = type === 'list' && answer.changed
    const note = isUnsure ? 'The list has changed, so these indexes may be out of date.' : undefined
    return { items: own.map((each, i) => itemOf(type, each, index + i)), starts, next, note }
  }
  const find = async (signal: AbortSignal): Promise<Page> => {
    const answer = await findItem(keyspace, name, wanted, signal)
    if (answer.collection?.type !== type || answer.items.length === 0) {
      return { items: [], note: `There is no such ${words.item}.` }
    }
    const index = Number(wanted) + (Number(wanted) < 0 ? answer.collection.count : 0)
    return { items: answer.items.map((each) => itemOf(type, each, index)) }
  }
  const { answer, problem, again } = useAnswer(wanted === '' ? readPage : find, [
    starts,
    wanted,
    isReverse,
    etag,
  ])
  const close = () => setDialog(undefined)
  const finish = (verb: string) => {
    close()
    // Return to the first page, because the new element may have shifted this page's indexes.
    if (verb === 'added' && type === 'list') setStarts(FIRST)
    again()
    onChange(`The ${words.item} is ${verb}.`)
  }
  const shown = answer?.starts ?? FIRST
  const first = shown.at(-1)!.index + 1
  const last = first + (answer?.items.length ?? 0) - 1
  const isEditable = mayWrite && type !== 'stream'

  return (
    <>
      <form
        class="tools"
        onSubmit={(event) => {
          event.preventDefault()
          setWanted(draft)
        }}
      >
        {type === 'stream' ? (
          <label class="tick">
            <input
              type="checkbox"
              checked={isReverse}
              onChange={({ currentTarget: { checked } }) => {
                setReverse(checked)
                setStarts(FIRST)
              }}
            />
            Newest first
          </label>
        ) : (
          <>
            <input
              type="search"
              class="key"
              aria-label={`${words.name} to find`}
              placeholder={type === 'list' ? 'index; -1 is the last' : `exact ${words.item}`}
              spellcheck={false}
              autocapitalize="none"
              value={draft}
              onInput={({ currentTarget: { value } }) => {
                setDraft(value)
                if (value === '') setWanted('')
              }}
            />
            <button type="submit">Find</button>
          </>
        )}
        {mayWrite && (
          <button type="button" class="main" onClick={() => setDialog({})}>
            Add {words.item}…
          </button>
        )}
      </form>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {answer?.note !== undefined && <p class="quiet">{answer.note}</p>}
      {answer !== undefined && answer.items.length > 0 && (
        <ItemTable
          // A new `key` prop remounts the table, so that each page starts scrolled to the top.
          key={first}
          type={type}
          items={answer.items}
          mayWrite={mayWrite}
          onOpen={(item) => setDialog({ item })}
          onRemove={(item) => setDialog({ item, isRemoval: true })}
        />
      )}
      {wanted === '' && (starts.length > 1 || answer?.next !== undefined) && (
        <nav class="buttons" aria-label="Pages of items">
          <button type="button" disabled={starts.length === 1} onClick={() => setStarts(FIRST)}>
            First
          </button>
          <button
            type="button"
            disabled={shown.length === 1}
            onClick={() => setStarts(shown.slice(0, -1))}
          >
            Previous
          </button>
          <span role="status">
            {last < first
              ? 'No items on this page'
              : `${formatCount(first)} to ${formatCount(last)} of ${formatCount(count)}`}
          </span>
          <button
            type="button"
            disabled={answer?.next === undefined}
            onClick={() => setStarts([...shown, answer!.next!])}
          >
            Next
          </button>
        </nav>
      )}
      {dialog?.item !== undefined && dialog.isRemoval && (
        <RemoveItemDialog
          name={name}
          collection={collection}
          item={dialog.item}
          onClose={close}
          onDone={() => finish('removed')}
        />
      )}
      {dialog !== undefined && !dialog.isRemoval && (
        <Dialog
          title={`${dialog.item === undefined ? 'New' : isEditable ? 'Edit this' : 'The'} ${words.item}`}
          onClose={close}
        >
          <ItemEditor
            name={name}
            type={type}
            item={dialog.item}
            mayWrite={mayWrite}
            onCancel={close}
            onDone={() => finish(dialog.item === undefined ? 'added' : 'changed')}
          />
        </Dialog>
      )}
    </>
  )
}
