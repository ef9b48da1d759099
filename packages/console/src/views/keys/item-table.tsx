import { previewOf } from '../../api/value-preview'
import { type CollectionType, type Item, TYPE_WORDS, type Word } from '../../item-edits'
import { Table, untitled } from '../../parts/table'

interface ItemTableProps {
  readonly type: CollectionType
  readonly items: readonly Item[]
  readonly mayWrite: boolean
  readonly onOpen: (item: Item) => void
  readonly onRemove: (item: Item) => void
}

/** At most this many fields of a stream's entry fit on one line. */
const FIELDS_SHOWN = 12

export function ItemTable({ type, items, mayWrite, onOpen, onRemove }: ItemTableProps) {
  const words = TYPE_WORDS[type]
  const open = mayWrite && type !== 'stream' ? 'Edit' : 'Open'
  return (
    <Table
      label="Table of items"
      class={`items ${type}`}
      columns={[words.name, words.value, untitled('Actions')]}
    >
      <tbody>
        {items.map((item) => {
          const { text } = previewOf(item.name, 40)
          return (
            // By name, so that a focused button stays with its item when rows are added above it.
            <tr key={JSON.stringify(item.name)}>
              <th scope="row">
                <span class="preview">
                  <WordText word={item.name} />
                </span>
              </th>
              {words.value !== undefined && (
                <td>
                  <span class="preview">
                    {item.value !== undefined && <WordText word={item.value} />}
                    {item.fields?.slice(0, FIELDS_SHOWN).map(([name, value], i) => (
                      <span key={i} class="field">
                        <span class="quiet key">{previewOf(name).text}</span>{' '}
                        <WordText word={value} />
                      </span>
                    ))}
                  </span>
                </td>
              )}
              <td class="actions">
                <button
                  type="button"
                  class="plain"
                  aria-label={`${open} ${text}`}
                  onClick={() => onOpen(item)}
                >
                  {open}
                </button>
                {mayWrite && (
                  <button
                    type="button"
                    class="plain"
                    aria-label={`Remove ${text}`}
                    onClick={() => onRemove(item)}
                  >
                    Remove
                  </button>
                )}
              </td>
            </tr>
          )
        })}
      </tbody>
    </Table>
  )
}

function WordText({ word }: { readonly word: Word }) {
  const { kind, text } = previewOf(word)
  return (
    <>
      {(kind !== 'text' || text === '') && <span class="kind">{text === '' ? 'empty' : kind}</span>}
      <span class="key">{text}</span>
    </>
  )
}
