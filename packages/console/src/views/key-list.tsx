import { escapeKey, isSameKey, type KeyName, showKey } from '../api/key-name'
import type { KeyLine } from '../api/keys'
import { previewOf, previewOfCollection } from '../api/value-preview'
import { formatTime, NONE, stampMs } from '../format'
import { ScrollBox } from '../parts/scroll-box'

interface KeyListProps {
  readonly lines: readonly KeyLine[]
  readonly selected: KeyName | undefined
  readonly onSelect: (key: KeyName) => void
}

export function KeyList({ lines, selected, onSelect }: KeyListProps) {
  return (
    <ScrollBox label="Table of keys">
      <table class="key-list">
        <thead>
          <tr>
            <th scope="col">Key</th>
            <th scope="col">Value</th>
            <th scope="col">Written</th>
            <th scope="col">Expires</th>
          </tr>
        </thead>
        <tbody onKeyDown={moveFocus}>
          {lines.map(({ key, value, collection, stamp, expiresAtMs }) => {
            const { kind, text } = collection
              ? previewOfCollection(collection)
              : previewOf(value ?? null)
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
                  {value === undefined && collection === undefined ? (
                    <span class="quiet">large: open the key to see it</span>
                  ) : (
                    <span class="preview">
                      {kind !== 'text' && <span class="kind">{kind}</span>}
                      <span class="key">{text}</span>
                    </span>
                  )}
                </td>
                <td class="time">{formatTime(stampMs(stamp))}</td>
                <td class="time">{expiresAtMs === undefined ? NONE : formatTime(expiresAtMs)}</td>
              </tr>
            )
          })}
        </tbody>
      </table>
    </ScrollBox>
  )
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
