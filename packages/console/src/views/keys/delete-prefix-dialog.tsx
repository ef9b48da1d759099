import { useState } from 'preact/hooks'
import type { KeyFilter } from '../../api/browse'
import { deleteAll } from '../../api/delete-keys'
import { showKey } from '../../api/key-name'
import { DEFAULT_KEYSPACE } from '../../api/keyspace'
import { measure } from '../../api/usage'
import { formatBytes, formatCount, plural } from '../../format'
import { Dialog } from '../../parts/dialog'
import { ProblemNote } from '../../parts/problem-note'
import { StepProgress } from '../../parts/step-progress'
import { useSteps } from '../../parts/use-steps'
import { covers } from '../../permits'
import { SYSTEM_PREFIXES, systemPrefixesBelow } from '../../system-prefixes'
import { EMPTY_USAGE } from '../../usage-sums'

interface DeletePrefixDialogProps {
  readonly filter: KeyFilter
  /** The display name of the key type that the filter selects, if it selects one. */
  readonly typeName: string | undefined
  readonly onClose: () => void
}

/** Counts the keys of a filter, then offers to delete them. Closing the dialog stops the work. */
export function DeletePrefixDialog({ filter, typeName, onClose }: DeletePrefixDialogProps) {
  const { keyspace, prefix, except } = filter
  const [isConfirmed, setConfirmed] = useState(false)
  const count = useSteps((signal) => measure(filter, '', signal), [])
  const deletion = useSteps(isConfirmed ? (signal) => deleteAll(filter, signal) : undefined, [
    isConfirmed,
  ])
  const { keys, bytes, progress, isComplete } = count.state ?? EMPTY_USAGE
  const { deleted = 0, isComplete: isDeleted = false } = deletion.state ?? {}
  const problem = count.problem ?? deletion.problem
  const system = systemPrefixesBelow(keyspace, '').find((each) => covers([each], prefix))
  return (
    <Dialog title="Delete all keys that begin with this?" onClose={onClose}>
      <p class="key">{showKey(prefix)}</p>
      {keyspace !== DEFAULT_KEYSPACE && <p>Only in the keyspace {keyspace}.</p>}
      {typeName !== undefined && <p>Only keys of the type “{typeName}”.</p>}
      {except.length > 0 && <p>Keys that begin with {except.join(' or ')} stay.</p>}
      {system !== undefined && <p>These keys hold the records of {SYSTEM_PREFIXES.get(system)}.</p>}
      {!isComplete && (
        <StepProgress
          text={`${plural(keys, 'key')} counted.`}
          share={progress}
          isRunning={count.isRunning}
          onStop={count.stop}
        />
      )}
      {isComplete && !isConfirmed && (
        <p role="status">
          <strong>{plural(keys, 'key')}</strong>, {formatBytes(bytes)}.
          {keys > 0 &&
            ' This cannot be undone. Keys that are written meanwhile may be deleted too.'}
        </p>
      )}
      {deletion.state !== undefined && !isDeleted && (
        <StepProgress
          text={`${formatCount(deleted)} of ${plural(keys, 'key')} deleted.`}
          share={deleted / keys}
          isRunning={deletion.isRunning}
          onStop={deletion.stop}
        />
      )}
      {isDeleted && (
        <p role="status" class="done">
          {plural(deleted, 'key')} deleted.
        </p>
      )}
      {problem !== undefined && <ProblemNote problem={problem} />}
      <form method="dialog" class="buttons">
        <button type="submit">{isConfirmed ? 'Close' : 'Keep them'}</button>
        {isComplete && keys > 0 && !isConfirmed && (
          <button type="button" class="main danger" onClick={() => setConfirmed(true)}>
            Delete {plural(keys, 'key')}
          </button>
        )}
      </form>
    </Dialog>
  )
}
