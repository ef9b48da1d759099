import { useState } from 'preact/hooks'
import { deleteFile, type FileLine, shortKey } from '../api/files'
import { type Problem, problemOf } from '../api/problem'
import { plural } from '../format'
import { Dialog } from '../parts/dialog'
import { ProblemNote } from '../parts/problem-note'

interface DeleteFileDialogProps {
  readonly file: FileLine
  readonly onClose: () => void
  /** @param said The outcome, as a sentence. */
  readonly onDone: (said: string) => void
}

/** Removes one reference to a file. Each upload adds one; the last removal deletes the file. */
export function DeleteFileDialog({ file, onClose, onDone }: DeleteFileDialogProps) {
  const [problem, setProblem] = useState<Problem>()
  /** Disables the button, because a second click would remove another reference. */
  const [isBusy, setBusy] = useState(false)
  const { name = shortKey(file), references } = file
  const run = async (event: Event) => {
    event.preventDefault()
    setBusy(true)
    try {
      const left = await deleteFile(file)
      onDone(left === 0 ? `${name} is deleted.` : `${plural(left, 'upload')} of ${name} left.`)
    } catch (error) {
      setProblem(problemOf(error))
      setBusy(false)
    }
  }
  return (
    <Dialog title="Delete this file?" onClose={onClose}>
      <p class="key">{name}</p>
      {references > 1 && (
        <p>It was uploaded {references} times. This takes one upload back; the file stays.</p>
      )}
      {problem !== undefined && <ProblemNote problem={problem} />}
      <form method="dialog" class="buttons">
        <button type="submit">Keep it</button>
        <button type="button" class="main danger" disabled={isBusy} onClick={run}>
          {references > 1 ? 'Take one back' : 'Delete'}
        </button>
      </form>
    </Dialog>
  )
}
