import { useState } from 'preact/hooks'
import type { KeyFilter, KeyType, Layout } from '../../api/browse'
import { escapeKey, type KeyName, showKey } from '../../api/key-name'
import { FolderPath } from '../../parts/folder-path'
import { KeyspaceChoice, type KeyspaceChoiceProps, useKeyspace } from '../../parts/keyspace-choice'
import { Prefixes } from '../../parts/prefixes'
import { covers, overlaps, type Permits } from '../../permits'
import { systemPrefixesBelow } from '../../system-prefixes'
import { DeletePrefixDialog } from './delete-prefix-dialog'
import { FoundKeys } from './found-keys'
import { KeyPanel } from './key-panel'
import { KeySizes } from './key-sizes'
import { NewKey } from './new-key'

export type Selection = { readonly key: KeyName } | 'new' | undefined

interface KeysViewProps {
  readonly permits: Permits
  readonly keyspaces: KeyspaceChoiceProps
  readonly selection: Selection
  readonly onSelect: (selection: Selection) => void
  readonly onPlacement: (key: KeyName) => void
}

const TYPES: Readonly<Record<KeyType, string>> = {
  value: 'Plain value',
  hash: 'Hash',
  list: 'List',
  set: 'Set',
  sortedSet: 'Sorted set',
  stream: 'Stream',
  lock: 'Lock',
}

/** Shows keys as folders, as a list or by their sizes, with the selected one beside them. */
export function KeysView({ permits, keyspaces, selection, onSelect, onPlacement }: KeysViewProps) {
  const keyspace = useKeyspace()
  const [draft, setDraft] = useState('')
  const [prefix, setPrefix] = useState<KeyName>('')
  const [type, setType] = useState<KeyType>()
  const [layout, setLayout] = useState<Layout | 'sizes'>('folders')
  const [isDeleting, setDeleting] = useState(false)
  /** `reloads` counts the user's requests to reload; `changes` counts edits of single keys. */
  const [reloads, setReloads] = useState(0)
  const [changes, setChanges] = useState(0)
  const filter: KeyFilter = {
    keyspace,
    prefix,
    type,
    except: systemPrefixesBelow(keyspace, prefix),
  }
  const mayRead = permits.read.length > 0
  const mayDelete = covers(permits.write, prefix) && overlaps(permits.read, prefix)
  const reload = () => setReloads((last) => last + 1)
  const noteChange = () => setChanges((last) => last + 1)

  const show = (event: Event) => {
    event.preventDefault()
    // Keep the prefix if the field is unchanged: for a binary prefix, the field holds escaped
    // text.
    if (draft !== showKey(prefix)) setPrefix(draft)
    reload()
  }
  const openFolder = (folder: KeyName) => {
    setPrefix(folder)
    setDraft(showKey(folder))
    // Move the focus, because the button that has it is about to be removed.
    document.querySelector<HTMLElement>('.found')?.focus({ preventScroll: true })
  }
  const close = () => {
    onSelect(undefined)
    document.querySelector<HTMLElement>('.key-list [aria-current=true]')?.focus()
  }
  const shared = { filter, onSelect: (key: KeyName) => onSelect({ key }), onFolder: openFolder }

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
          Type
          <select
            value={type ?? ''}
            onChange={(event) => setType((event.currentTarget.value as KeyType) || undefined)}
          >
            <option value="">Any</option>
            {Object.entries(TYPES).map(([each, name]) => (
              <option key={each} value={each}>
                {name}
              </option>
            ))}
          </select>
        </label>
        <label>
          Layout
          <select value={layout} onChange={(e) => setLayout(e.currentTarget.value as Layout)}>
            <option value="folders">Folders</option>
            <option value="sizes">Sizes</option>
            <option value="key">List by key</option>
            <option value="partition">List as stored</option>
          </select>
        </label>
        <button type="submit">Show</button>
        {permits.write.length > 0 && (
          <button type="button" class="main" onClick={() => onSelect('new')}>
            New key
          </button>
        )}
      </form>
      <div class={selection === undefined ? '' : 'beside'}>
        <div class="found" tabIndex={-1}>
          {prefix !== '' && (
            <div class="above">
              <FolderPath prefix={prefix} onFolder={openFolder} />
              {mayDelete && (
                <button type="button" onClick={() => setDeleting(true)}>
                  Delete these keys…
                </button>
              )}
            </div>
          )}
          {mayRead &&
            (layout === 'sizes' ? (
              // Measuring reads all keys, so a change of one key does not restart it.
              <KeySizes {...shared} reload={reloads} />
            ) : (
              <FoundKeys
                {...shared}
                layout={layout}
                permits={permits}
                reload={reloads + changes}
                selected={typeof selection === 'object' ? selection.key : undefined}
              />
            ))}
        </div>
        {selection === 'new' && (
          <NewKey
            permits={permits}
            onCancel={() => onSelect(undefined)}
            onDone={(key) => {
              noteChange()
              onSelect(covers(permits.read, key) ? { key } : undefined)
            }}
          />
        )}
        {typeof selection === 'object' && (
          <KeyPanel
            key={escapeKey(selection.key)}
            name={selection.key}
            mayWrite={covers(permits.write, selection.key)}
            onChange={noteChange}
            onClose={close}
            onPlacement={onPlacement}
          />
        )}
      </div>
      {isDeleting && (
        <DeletePrefixDialog
          filter={filter}
          typeName={type && TYPES[type]}
          onClose={() => {
            setDeleting(false)
            reload()
          }}
        />
      )}
    </>
  )
}
