import { useState } from 'preact/hooks'
import type { KeyName } from '../../api/key-name'
import { type CollectionType, TYPE_WORDS } from '../../item-edits'
import type { Permits } from '../../permits'
import { ItemEditor } from './item-editor'
import { KeyEditor } from './key-editor'

interface NewKeyProps {
  readonly permits: Permits
  readonly onDone: (key: KeyName) => void
  readonly onCancel: () => void
}

/** Creates a key with a plain value, or a collection with its first item. */
export function NewKey({ permits, onDone, onCancel }: NewKeyProps) {
  const [type, setType] = useState<CollectionType | ''>('')
  const [name, setName] = useState('')
  return (
    <section class="panel" aria-label="New key">
      <h2>New key</h2>
      {permits.read.length > 0 && (
        <label>
          Holds
          <select value={type} onChange={(e) => setType(e.currentTarget.value as CollectionType)}>
            <option value="">Plain value</option>
            {Object.entries(TYPE_WORDS).map(([each, words]) => (
              <option key={each} value={each}>
                {words.type}
              </option>
            ))}
          </select>
        </label>
      )}
      {type === '' ? (
        <KeyEditor permits={permits} onCancel={onCancel} onDone={onDone} />
      ) : (
        <div class="editor">
          <label>
            Key
            <input
              class="key"
              spellcheck={false}
              autocapitalize="none"
              value={name}
              onInput={(event) => setName(event.currentTarget.value)}
            />
          </label>
          <ItemEditor
            key={type}
            name={name}
            type={type}
            mayWrite
            onCancel={onCancel}
            onDone={() => onDone(name)}
          />
        </div>
      )}
    </section>
  )
}
