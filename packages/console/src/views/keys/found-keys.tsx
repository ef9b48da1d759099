import type { KeyFilter, Layout } from '../../api/browse'
import type { KeyName } from '../../api/key-name'
import { sampleKeys } from '../../api/keys'
import { useAnswer } from '../../parts/use-answer'
import { useKeyPages } from '../../parts/use-key-pages'
import { overlaps, type Permits } from '../../permits'
import { KeyList } from './key-list'

interface FoundKeysProps {
  readonly filter: KeyFilter
  readonly layout: Layout
  readonly permits: Permits
  /** The keys are read again when this changes. */
  readonly reload: number
  readonly selected: KeyName | undefined
  readonly onSelect: (key: KeyName) => void
  readonly onFolder: (prefix: KeyName) => void
}

/** Lists the keys and folders that match a filter, with links to the keys of SQL and services. */
export function FoundKeys(props: FoundKeysProps) {
  const { filter, layout, permits, reload, selected, onSelect, onFolder } = props
  const { keyspace, prefix, type, except } = filter
  const pages = useKeyPages(filter, layout, 'key', [permits, reload])
  const findUsed = async (signal: AbortSignal) => {
    const readable = except.filter((each) => overlaps(permits.read, each))
    const found = await Promise.all(readable.map((each) => sampleKeys(keyspace, 1, signal, each)))
    return readable.filter((_, i) => found[i]!.length > 0)
  }
  const { answer: used = [] } = useAnswer(findUsed, [except.join(), permits])
  const isAll = prefix === '' && type === undefined
  return (
    <section aria-label="Keys found" aria-busy={pages.isRunning}>
      {pages.isEmpty && (
        <p class="empty">
          {isAll && `There are no keys ${used.length > 0 ? 'of your own ' : ''}yet.`}
          {isAll && permits.write.length > 0 && ' “New key” creates the first one.'}
          {!isAll &&
            (type === undefined ? 'No key begins with this.' : 'No key here has this type.')}
        </p>
      )}
      {pages.entries.length > 0 && (
        <KeyList
          entries={pages.entries}
          selected={selected}
          onSelect={onSelect}
          onFolder={onFolder}
        />
      )}
      {pages.notes}
      {pages.buttons}
      {used.length > 0 && (
        <nav class="buttons" aria-label="Keys of SQL and services">
          <span class="quiet">Keys of SQL and services:</span>
          {used.map((each) => (
            <button key={each} type="button" class="plain key" onClick={() => onFolder(each)}>
              {each}
            </button>
          ))}
        </nav>
      )}
    </section>
  )
}
