import { useState } from 'preact/hooks'
import { type KeyName, showKey } from '../../api/key-name'
import { deleteKey, type KeyValue } from '../../api/one-key'
import { Problem, problemOf } from '../../api/problem'
import { Dialog } from '../../parts/dialog'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'

interface DeleteDialogProps {
  readonly name: KeyName
  readonly value: KeyValue
  readonly onClose: () => void
  readonly onDone: () => void
}

/** Deletes a key, but only the version that the user has seen. */
export function DeleteDialog({ name, value, onClose, onDone }: DeleteDialogProps) {
  const keyspace = useKeyspace()
  const [problem, setProblem] = useState<Problem>()
  const run = async (event: Event) => {
    event.preventDefault()
    try {
      await deleteKey(keyspace, name, value.etag)
      onDone()
    } catch (error) {
      const given = problemOf(error)
      const changed = 'this key has changed since you opened it; nothing was deleted'
      setProblem(
        given.status === 412 ? new Problem(412, changed, 'Read the new value first.') : given,
      )
    }
  }
  return (
    <Dialog title="Delete this key?" onClose={onClose}>
      <p class="key">{showKey(name)}</p>
      {problem !== undefined && <ProblemNote problem={problem} />}
      <form method="dialog" class="buttons">
        <button type="submit">Keep it</button>
        <button type="button" class="main danger" onClick={run}>
          Delete
        </button>
      </form>
    </Dialog>
  )
}
