import { SEPARATORS } from '../api/browse'
import { type KeyName, showKey } from '../api/key-name'

interface FolderPathProps {
  readonly prefix: KeyName
  readonly onFolder: (prefix: KeyName) => void
}

/** Breadcrumbs: the folders that lead to a prefix, each as a button. */
export function FolderPath({ prefix, onFolder }: FolderPathProps) {
  const isText = typeof prefix === 'string'
  const nameOf = (text: string): KeyName => (isText ? text : { $bytes: btoa(text) })
  const parts = (isText ? prefix : atob(prefix.$bytes)).split(new RegExp(`(?<=[${SEPARATORS}])`))
  return (
    <nav class="path" aria-label="Folders above">
      <button type="button" class="plain" onClick={() => onFolder('')}>
        All keys
      </button>
      {parts.map((part, i) => (
        <span key={i}>
          <button
            type="button"
            class="plain key"
            aria-label={`Up to ${showKey(nameOf(part))}`}
            disabled={i === parts.length - 1}
            onClick={() => onFolder(nameOf(parts.slice(0, i + 1).join('')))}
          >
            {showKey(nameOf(part))}
          </button>
        </span>
      ))}
    </nav>
  )
}
