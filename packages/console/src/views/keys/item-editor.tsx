import { useState } from 'preact/hooks'
import { changeItems, findItem, isConflict } from '../../api/items'
import { isUnaddressable, type KeyName } from '../../api/key-name'
import { Problem, problemOf } from '../../api/problem'
import {
  type CollectionType,
  commandsToAdd,
  commandsToChange,
  type Item,
  itemOf,
  TYPE_WORDS,
} from '../../item-edits'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'
import { draftOf, type WordDraft, WordField, wordOf } from '../../parts/word-field'

interface ItemEditorProps {
  /** The key of the collection. */
  readonly name: KeyName
  readonly type: CollectionType
  /** The item to show or edit. Absent for a new item. */
  readonly item?: Item | undefined
  readonly mayWrite: boolean
  readonly onDone: () => void
  readonly onCancel: () => void
}

type FieldDraft = readonly [name: WordDraft, value: WordDraft]
const NEW_FIELD: FieldDraft = [draftOf(), draftOf()]

/** Shows an item in full, and adds or changes it. A save fails if the item changed meanwhile. */
export function ItemEditor({ name: key, type, item, mayWrite, onDone, onCancel }: ItemEditorProps) {
  const keyspace = useKeyspace()
  const words = TYPE_WORDS[type]
  const isNew = item === undefined
  const isEditable = mayWrite && (isNew || type !== 'stream')
  const [name, setName] = useState(() => draftOf(item?.name))
  const [value, setValue] = useState(() => draftOf(item?.value))
  const [fields, setFields] = useState<readonly FieldDraft[]>(
    () =>
      item?.fields?.map(([one, other]) => [draftOf(one), draftOf(other)] as const) ?? [NEW_FIELD],
  )
  const [seenItem, setSeen] = useState(item)
  const [problem, setProblem] = useState<Problem>()
  const [isBusy, setBusy] = useState(false)

  const write = async (event: Event) => {
    event.preventDefault()
    setBusy(true)
    setProblem(undefined)
    try {
      if (key === '') throw new Problem(400, 'the key needs a name')
      if (isUnaddressable(key)) throw new Problem(400, 'browsers cannot send a URL with this key')
      const next: Item = {
        name: wordOf(name),
        value: type === 'sortedSet' ? value.text.trim() : wordOf(value),
        fields: fields.map(([one, other]) => [wordOf(one), wordOf(other)]),
      }
      const isAdded = seenItem === undefined || type === 'stream'
      const commands = isAdded ? commandsToAdd(type, next) : commandsToChange(type, seenItem, next)
      await changeItems(keyspace, key, commands)
      onDone()
    } catch (error) {
      const failure = problemOf(error)
      setProblem(isConflict(failure) ? await explainConflict().catch(problemOf) : failure)
      setBusy(false)
    }
  }
  const explainConflict = async (): Promise<Problem> => {
    const conflict = (what: string, advice?: string) =>
      new Problem(409, `${what}; nothing was written`, advice)
    if (seenItem === undefined) return conflict(`this ${words.item} exists already`)
    if (type === 'set') return conflict('the old member is gone, or the new one exists already')
    if (type === 'list') return conflict('this index has another element now')
    const [present] = (await findItem(keyspace, key, seenItem.name)).items
    setSeen(present === undefined ? undefined : itemOf(type, present, 0))
    return present === undefined
      ? conflict(`this ${words.item} was removed since you opened it`, 'Save again to add it.')
      : conflict(`this ${words.item} has changed since you opened it`, 'Save again to replace it.')
  }
  const ifEditable = <Change,>(change: Change) => (isEditable ? change : undefined)

  return (
    <form class="editor" onSubmit={write}>
      {type === 'list' && isNew ? (
        <label>
          Position
          <select value={name.text} onChange={(e) => setName(draftOf(e.currentTarget.value))}>
            <option value="">At the end</option>
            <option value="0">At the beginning</option>
          </select>
        </label>
      ) : (
        <WordField
          label={type === 'stream' && isNew ? 'Id, or empty for the next one' : words.name}
          draft={name}
          onChange={isNew || type === 'set' ? ifEditable(setName) : undefined}
        />
      )}
      {type !== 'set' && type !== 'stream' && (
        <WordField
          label={words.value!}
          draft={value}
          rows={type === 'sortedSet' ? 1 : 6}
          onChange={ifEditable(setValue)}
        />
      )}
      {type === 'stream' &&
        fields.map(([one, other], i) => {
          const set = (field: FieldDraft) =>
            setFields(fields.map((f, at) => (at === i ? field : f)))
          return (
            <div class="pair" key={i}>
              <WordField
                label={`Field ${i + 1}`}
                draft={one}
                onChange={ifEditable((draft: WordDraft) => set([draft, other]))}
              />
              <WordField
                label={`Value ${i + 1}`}
                draft={other}
                onChange={ifEditable((draft: WordDraft) => set([one, draft]))}
              />
            </div>
          )
        })}
      {type === 'stream' && isEditable && (
        <div class="buttons">
          <button type="button" onClick={() => setFields([...fields, NEW_FIELD])}>
            More fields
          </button>
          <button
            type="button"
            disabled={fields.length === 1}
            onClick={() => setFields(fields.slice(0, -1))}
          >
            Fewer fields
          </button>
        </div>
      )}
      {problem !== undefined && <ProblemNote problem={problem} />}
      {seenItem !== item && seenItem !== undefined && (
        <WordField
          label={`Current ${words.value!.toLowerCase()}`}
          draft={draftOf(seenItem.value)}
        />
      )}
      <div class="buttons">
        {isEditable && (
          <button type="submit" class="main" disabled={isBusy}>
            {isNew ? 'Add' : 'Save'}
          </button>
        )}
        <button type="button" onClick={onCancel}>
          {isEditable ? 'Cancel' : 'Close'}
        </button>
      </div>
    </form>
  )
}
