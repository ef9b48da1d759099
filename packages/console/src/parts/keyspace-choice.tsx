import { createContext } from 'preact'
import { useContext } from 'preact/hooks'
import { DEFAULT_KEYSPACE } from '../api/keyspace'

/** The name of the keyspace that is shown in the views Keys, Placement, Changes and Locks. */
export const ChosenKeyspace = createContext(DEFAULT_KEYSPACE)

export function useKeyspace(): string {
  return useContext(ChosenKeyspace)
}

export interface KeyspaceChoiceProps {
  /** The keyspaces in which the user may do something. */
  readonly names: readonly string[]
  readonly onChoose: (name: string) => void
}

/** Lets the user choose a keyspace. It shows nothing while there is only the default one. */
export function KeyspaceChoice({ names, onChoose }: KeyspaceChoiceProps) {
  const chosen = useKeyspace()
  if (chosen === DEFAULT_KEYSPACE && names.every((name) => name === DEFAULT_KEYSPACE)) return null
  return (
    <label>
      Keyspace
      <select
        name="keyspace"
        value={chosen}
        onChange={(event) => {
          onChoose(event.currentTarget.value)
          // Changing the keyspace remounts the view and this element, so restore the focus.
          requestAnimationFrame(() =>
            document.querySelector<HTMLElement>('[name=keyspace]')?.focus(),
          )
        }}
      >
        {[...new Set([...names, chosen])].map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </label>
  )
}
