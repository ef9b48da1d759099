import { useState } from 'preact/hooks'
import type { Collection } from '../../api/collection'
import { changeItems, isConflict } from '../../api/items'
import type { KeyName } from '../../api/key-name'
import { Problem, problemOf } from '../../api/problem'
import { previewOf } from '../../api/value-preview'
import { commandsToRemove, type Item, TYPE_WORDS } from '../../item-edits'
import { Dialog } from '../../parts/dialog'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'

interface RemoveItemDialogProps {
  readonly name: KeyName
  readonly collection: Collection
  readonly item: Item
  readonly onClose: () => void
  readonly onDone: () => void
}

/** Removes an item, unless it has changed since the user saw it. */
export function RemoveItemDialog(props: RemoveItemDialogProps) {
  const { name, collection, item, onClose, onDone } = props
  const { type, count } = collection
  const keyspace = useKeyspace()
  const [problem, setProblem] = useState<Problem>()
  const [isBusy, setBusy] = useState(false)
  const noun = TYPE_WORDS[type].item
  const run = async () => {
    setBusy(true)
    try {
      const marker = `removed ${crypto.getRandomValues(new Uint32Array(4)).join('-')}`
      await changeItems(keyspace, name, commandsToRemove(type, item, { count, marker }))
      onDone()
    } catch (error) {
      const failure = problemOf(error)
      const changed = `this ${noun} has changed, moved or gone since you saw it; nothing was removed`
      setProblem(isConflict(failure) ? new Problem(409, changed) : failure)
      // Stay busy if the removal may have succeeded: a retry could remove an equal item that has
      // moved to the same index.
      setBusy(failure.mayBeApplied)
    }
  }
  return (
    <Dialog title={`Remove this ${noun}?`} onClose={onClose}>
      <p class="key">{previewOf(type === 'list' ? item.value : item.name).text}</p>
      {count === 1 && type !== 'stream' && <p>It is the last one, so the key is deleted too.</p>}
      {problem !== undefined && <ProblemNote problem={problem} />}
      <form method="dialog" class="buttons">
        <button type="submit">Keep it</button>
        <button type="button" class="main danger" disabled={isBusy} onClick={run}>
          Remove
        </button>
      </form>
    </Dialog>
  )
}
