import type { LockLine } from '@cassiopeia/protocol'
import type { Entry, KeyEntry } from '../../api/browse'
import { escapeKey, isSameKey, type KeyName, showKey } from '../../api/key-name'
import { type Preview, previewOf, previewOfCollection } from '../../api/value-preview'
import { formatBytes, formatTime, NONE, stampMs } from '../../format'
import { describeLock } from '../../lock-holders'
import { numeric, Table } from '../../parts/table'

interface KeyListProps {
  readonly entries: readonly Entry[]
  readonly selected: KeyName | undefined
  readonly onSelect: (key: KeyName) => void
  readonly onFolder: (prefix: KeyName) => void
}

export function KeyList({ entries, selected, onSelect, onFolder }: KeyListProps) {
  return (
    <Table
      label="Table of keys"
      class="key-list"
      columns={['Key', 'Value', numeric('Size'), 'Written', 'Expires']}
    >
      <tbody onKeyDown={moveFocus}>
        {entries.map((entry) => {
          if ('folder' in entry) {
            return (
              <tr key={escapeKey(entry.folder)}>
                <th scope="row">
                  <button
                    type="button"
                    class="plain key folder"
                    onClick={() => onFolder(entry.folder)}
                  >
                    {showKey(entry.folder)}
                  </button>
                </th>
                <td class="quiet">folder</td>
                <td />
                <td />
                <td />
              </tr>
            )
          }
          const { key, bytes, stamp, expiresAtMs } = entry
          const { kind, text } = previewOfEntry(entry)
          const isSelected = isSameKey(key, selected)
          return (
            <tr key={escapeKey(key)} class={isSelected ? 'selected' : ''}>
              <th scope="row">
                <button
                  type="button"
                  class="plain key"
                  aria-current={isSelected}
                  onClick={() => onSelect(key)}
                >
                  {showKey(key)}
                </button>
              </th>
              <td>
                <span class="preview">
                  {kind !== 'text' && <span class="kind">{kind}</span>}
                  <span class="key">{text}</span>
                </span>
              </td>
              <td class="number">{formatBytes(bytes)}</td>
              <td class="time">{formatTime(stampMs(stamp))}</td>
              <td class="time">{expiresAtMs === undefined ? NONE : formatTime(expiresAtMs)}</td>
            </tr>
          )
        })}
      </tbody>
    </Table>
  )
}

function previewOfEntry({ type, value, collection }: KeyEntry): Preview {
  if (type === 'lock') return { kind: 'lock', text: describeLock(value as LockLine) }
  return collection === undefined ? previewOf(value) : previewOfCollection(collection)
}

/** The up and down arrows move through the keys, like Tab. */
function moveFocus(event: KeyboardEvent): void {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
  if (step === undefined || !(event.currentTarget instanceof Element)) return
  const buttons = [...event.currentTarget.querySelectorAll('button')]
  const at = buttons.indexOf(document.activeElement as HTMLButtonElement)
  const next = buttons[at + step]
  if (at < 0 || next === undefined) return
  event.preventDefault()
  next.focus()
}
