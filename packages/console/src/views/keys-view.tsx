import { useState } from 'preact/hooks'
import { escapeKey, type KeyName } from '../api/key-name'
import { type KeyQuery, listKeys } from '../api/keys'
import { plural } from '../format'
import { KeyspaceChoice, type KeyspaceChoiceProps, useKeyspace } from '../parts/keyspace-choice'
import { Prefixes } from '../parts/prefixes'
import { ProblemNote } from '../parts/problem-note'
import { useAnswer } from '../parts/use-answer'
import { covers, type Permits } from '../permits'
import { KeyEditor } from './key-editor'
import { KeyList } from './key-list'
import { KeyPanel } from './key-panel'

const PAGE_KEYS = 50

export type Selection = { readonly key: KeyName } | 'new' | undefined

interface KeysViewProps {
  readonly permits: Permits
  readonly keyspaces: KeyspaceChoiceProps
  readonly selection: Selection
  readonly onSelect: (selection: Selection) => void
  readonly onPlacement: (key: KeyName) => void
}

/** Lists all keys, page by page, with the selected one beside them. */
export function KeysView({ permits, keyspaces, selection, onSelect, onPlacement }: KeysViewProps) {
  const keyspace = useKeyspace()
  const [draft, setDraft] = useState('')
  const [prefix, setPrefix] = useState('')
  const [order, setOrder] = useState<KeyQuery['order']>('key')
  /** The last key of each earlier page. */
  const [before, setBefore] = useState<readonly KeyName[]>([])
  const mayWrite = permits.write.length > 0
  const after = before.at(-1)
  // One key more than is shown tells whether there is another page.
  const query = { keyspace, prefix, order, after, limit: PAGE_KEYS + 1 }
  // A page stays while the next one loads, so its numbers and buttons follow its own query.
  const loadPage = async (signal: AbortSignal) => {
    return { found: await listKeys(query, signal), prefix, order, before }
  }
  const { answer, problem, isPending, again } = useAnswer(
    permits.read.length > 0 ? loadPage : undefined,
    [prefix, order, before, permits],
  )
  const lines = answer?.found.slice(0, PAGE_KEYS) ?? []
  const hasMore = (answer?.found.length ?? 0) > PAGE_KEYS
  const earlier = answer?.before ?? []
  const first = earlier.length * PAGE_KEYS + 1
  const isOtherList = answer?.prefix !== prefix || answer.order !== order

  const show = (event: Event) => {
    event.preventDefault()
    setPrefix(draft)
    setBefore([])
    if (draft === prefix) again()
  }
  const close = () => {
    onSelect(undefined)
    document.querySelector<HTMLElement>('.key-list [aria-current=true]')?.focus()
  }

  return (
    <>
      <h1>Keys</h1>
      <Prefixes verb="read" prefixes={permits.read} />
      <Prefixes verb="change" prefixes={permits.write} />
      <form class="tools" onSubmit={show}>
        <KeyspaceChoice {...keyspaces} />
        <label>
          Begin with
          <input
            type="search"
            class="key"
            data-first
            spellcheck={false}
            autocapitalize="none"
            placeholder="any"
            value={draft}
            onInput={(event) => setDraft(event.currentTarget.value)}
          />
        </label>
        <label>
          Order
          <select
            value={order}
            onChange={(event) => {
              setOrder(event.currentTarget.value as KeyQuery['order'])
              setBefore([])
            }}
          >
            <option value="key">By key</option>
            <option value="partition">As stored (faster)</option>
          </select>
        </label>
        <button type="submit">Show</button>
        {mayWrite && (
          <button type="button" class="main" onClick={() => onSelect('new')}>
            New key
          </button>
        )}
      </form>
      <div class={selection === undefined ? '' : 'beside'}>
        <section aria-label="Keys found" aria-busy={isPending}>
          {problem !== undefined && <ProblemNote problem={problem} />}
          {answer !== undefined && lines.length === 0 && (
            <p class="empty">
              {answer.prefix === '' ? 'There are no keys yet.' : 'No key begins with this.'}
              {mayWrite && answer.prefix === '' && ' “New key” creates the first one.'}
            </p>
          )}
          {lines.length > 0 && (
            <>
              <KeyList
                lines={lines}
                selected={typeof selection === 'object' ? selection.key : undefined}
                onSelect={(key) => onSelect({ key })}
              />
              <nav class="pages" aria-label="Pages of keys">
                <button
                  type="button"
                  disabled={isOtherList || earlier.length === 0}
                  onClick={() => setBefore(earlier.slice(0, -1))}
                >
                  Previous
                </button>
                <span role="status">
                  {earlier.length === 0 && !hasMore
                    ? plural(lines.length, 'key')
                    : `Keys ${first} to ${first + lines.length - 1}`}
                </span>
                <button
                  type="button"
                  disabled={isOtherList || !hasMore}
                  onClick={() => setBefore([...earlier, lines.at(-1)!.key])}
                >
                  Next
                </button>
              </nav>
            </>
          )}
        </section>
        {selection === 'new' && (
          <section class="panel" aria-label="New key">
            <h2>New key</h2>
            <KeyEditor
              permits={permits}
              onCancel={() => onSelect(undefined)}
              onDone={(key) => {
                again()
                onSelect(covers(permits.read, key) ? { key } : undefined)
              }}
            />
          </section>
        )}
        {typeof selection === 'object' && (
          <KeyPanel
            key={escapeKey(selection.key)}
            name={selection.key}
            mayWrite={covers(permits.write, selection.key)}
            onChange={again}
            onClose={close}
            onPlacement={onPlacement}
          />
        )}
      </div>
    </>
  )
}
