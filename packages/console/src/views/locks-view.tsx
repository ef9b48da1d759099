import { KEY_KINDS, type LockLine, type LockLineEntry } from '@cassiopeia/protocol'
import { useState } from 'preact/hooks'
import type { KeyEntry } from '../api/browse'
import { escapeKey, type KeyName, showKey } from '../api/key-name'
import { previewOf } from '../api/value-preview'
import { formatCount, formatSpan, formatTime, NONE, stampMs } from '../format'
import { holdersOf } from '../lock-holders'
import { KeyspaceChoice, type KeyspaceChoiceProps, useKeyspace } from '../parts/keyspace-choice'
import { Table } from '../parts/table'
import { useKeyPages } from '../parts/use-key-pages'
import type { Permits } from '../permits'
import { systemPrefixesBelow } from '../system-prefixes'
import { Leases } from './leases'

/** A lock's queue may have thousands of entries. Opening the lock's key shows them all. */
const ENTRIES_SHOWN = 5
/** This many digits are enough to tell apart the random ids in a lock's queue. */
const ID_DIGITS = 8

interface LocksViewProps {
  readonly permits: Permits
  readonly keyspaces: KeyspaceChoiceProps
  readonly onKey: (key: KeyName) => void
}

export function LocksView({ permits, keyspaces, onKey }: LocksViewProps) {
  const [draft, setDraft] = useState('')
  const [{ prefix, reload }, setQuery] = useState({ prefix: '', reload: 0 })
  const show = (event: Event) => {
    event.preventDefault()
    setQuery({ prefix: draft, reload: reload + 1 })
  }
  return (
    <>
      <h1>Locks and leases</h1>
      <form class="tools" onSubmit={show}>
        <KeyspaceChoice {...keyspaces} />
        <label>
          Names that begin with
          <input
            type="search"
            class="key"
            data-first
            placeholder="any"
            spellcheck={false}
            autocapitalize="none"
            value={draft}
            onInput={(event) => setDraft(event.currentTarget.value)}
          />
        </label>
        <button type="submit">Show</button>
      </form>
      {permits.read.length > 0 && <Locks prefix={prefix} reload={reload} onKey={onKey} />}
      {permits.write.length > 0 && <Leases key={prefix} prefix={prefix} reload={reload} />}
    </>
  )
}

interface LocksProps {
  readonly prefix: string
  readonly reload: number
  readonly onKey: (key: KeyName) => void
}

/** Lists the locks. Finding them takes a scan of all keys, so no timer refreshes the list. */
function Locks({ prefix, reload, onKey }: LocksProps) {
  const keyspace = useKeyspace()
  const except = systemPrefixesBelow(keyspace, prefix).filter(
    (each) => each === KEY_KINDS.sql.prefix,
  )
  const pages = useKeyPages({ keyspace, prefix, type: 'lock', except }, 'key', 'lock', [reload])
  return (
    <section aria-labelledby="locks-title" aria-busy={pages.isRunning}>
      <h2 id="locks-title">Locks</h2>
      {pages.isEmpty && <p>No readable key is a lock.</p>}
      {pages.entries.length > 0 && (
        <Table
          label="Table of locks"
          columns={['Lock', 'Mode', 'Held by', 'Waiting', 'Time to live', 'Last change']}
        >
          <tbody>
            {(pages.entries as readonly KeyEntry[]).map(({ key, value, stamp }) => {
              const { mode, holders, waiting } = holdersOf(value as LockLine)
              const first = holders[0] ?? waiting[0]
              return (
                <tr key={escapeKey(key)}>
                  <th scope="row">
                    <button type="button" class="plain key" onClick={() => onKey(key)}>
                      {showKey(key)}
                    </button>
                  </th>
                  <td>{mode ?? NONE}</td>
                  <Members entries={holders} />
                  <Members entries={waiting} />
                  <td>{formatSpan(first?.ttlMs)}</td>
                  <td class="time">{formatTime(stampMs(stamp))}</td>
                </tr>
              )
            })}
          </tbody>
        </Table>
      )}
      {pages.notes}
      {pages.buttons}
    </section>
  )
}

function Members({ entries }: { readonly entries: readonly LockLineEntry[] }) {
  const more = entries.length - ENTRIES_SHOWN
  return (
    <td>
      {entries.length === 0 && NONE}
      {entries.slice(0, ENTRIES_SHOWN).map(({ id, data }) => (
        <div key={id} class="key">
          {data !== undefined && `${previewOf(data, 40).text} `}
          <span class="quiet">{id.slice(0, ID_DIGITS)}</span>
        </div>
      ))}
      {more > 0 && <div class="quiet">and {formatCount(more)} more</div>}
    </td>
  )
}
