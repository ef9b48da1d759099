import { useEffect, useRef, useState } from 'preact/hooks'
import { escapeKey, isUnaddressable, type KeyName, showKey } from '../../api/key-name'
import { type KeyValue, readKey } from '../../api/one-key'
import { formatBytes, formatSpan, formatTime, stampMs } from '../../format'
import { lineEndsOf } from '../../line-ends'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'
import { useAnswer } from '../../parts/use-answer'
import { useChange } from '../../parts/use-change'
import { ValueText } from '../../parts/value-text'
import { CollectionItems } from './collection-items'
import { DeleteDialog } from './delete-dialog'
import { KeyEditor } from './key-editor'
import { Replicas } from './replicas'
import { StreamGroups } from './stream-groups'

interface KeyPanelProps {
  readonly name: KeyName
  readonly mayWrite: boolean
  readonly onChange: () => void
  readonly onClose: () => void
  readonly onPlacement: (key: KeyName) => void
}

const FORMS = { text: 'Text', json: 'JSON', bytes: 'Bytes' } as const

/** One key: its value, the actions on it, and each replica's version. */
export function KeyPanel({ name, mayWrite, onChange, onClose, onPlacement }: KeyPanelProps) {
  const keyspace = useKeyspace()
  const id = escapeKey(name)
  const heading = useRef<HTMLHeadingElement>(null)
  const [action, setAction] = useState<'edit' | 'delete'>()
  const [doneMessage, setDoneMessage] = useState('')
  /** Counts the changes made in this panel. */
  const [changes, setChanges] = useState(0)
  /** Counts reloads: each increment reads the value and its replicas again. */
  const [reloads, setReloads] = useState(0)
  const isAddressable = !isUnaddressable(name)
  const reload = () => setReloads((last) => last + 1)
  const { problem, isPending, ...latest } = useAnswer(
    isAddressable ? (signal) => readKey(keyspace, name, signal) : undefined,
    [id, reloads],
  )
  // The value stays after a failed reload, or an open editor would vanish with its input.
  const lastRead = useRef<KeyValue | undefined>(undefined)
  if (problem === undefined) lastRead.current = latest.answer
  const answer = lastRead.current
  useChange(name, id, action !== undefined, reload)
  // Focus the heading after a change, because the element that had the focus may be gone.
  useEffect(() => heading.current?.focus(), [changes])
  const finish = (message: string) => {
    setAction(undefined)
    setDoneMessage(message)
    setChanges(changes + 1)
    reload()
    onChange()
  }

  return (
    <section class="panel" aria-labelledby="key-title">
      <header>
        <h2 id="key-title" class="key" tabIndex={-1} ref={heading}>
          {showKey(name)}
        </h2>
        <button type="button" onClick={onClose}>
          Close
        </button>
      </header>
      <p role="status" class="done">
        {doneMessage}
      </p>
      {!isAddressable && (
        <p>Browsers cannot send a URL with this key. The cassio command can read and write it.</p>
      )}
      {problem !== undefined && <ProblemNote problem={problem} />}
      {isAddressable && !isPending && answer === undefined && problem === undefined && (
        <p class="empty">This key has no value.</p>
      )}
      {answer !== undefined && action !== 'edit' && (
        <>
          {answer.collection === undefined && <ValueText value={answer} />}
          <Facts value={answer} />
          {answer.collection !== undefined && (
            <CollectionItems
              key={answer.collection.type}
              name={name}
              collection={answer.collection}
              etag={answer.etag}
              mayWrite={mayWrite}
              onChange={finish}
            />
          )}
          {answer.collection?.type === 'stream' && <StreamGroups name={name} etag={answer.etag} />}
        </>
      )}
      {answer !== undefined && action === 'edit' && (
        <KeyEditor
          name={name}
          value={answer}
          onCancel={() => setAction(undefined)}
          onDone={() => finish('The value is set.')}
        />
      )}
      {action !== 'edit' && isAddressable && (
        <div class="buttons">
          {mayWrite && answer !== undefined && (
            <>
              {isEditable(answer) && (
                <button type="button" class="main" onClick={() => setAction('edit')}>
                  Edit
                </button>
              )}
              <button type="button" onClick={() => setAction('delete')}>
                Delete…
              </button>
            </>
          )}
          <button type="button" onClick={() => onPlacement(name)}>
            Show placement
          </button>
        </div>
      )}
      {action === 'delete' && answer !== undefined && (
        <DeleteDialog
          name={name}
          value={answer}
          onClose={() => {
            setAction(undefined)
            reload()
          }}
          onDone={() => finish('The key is deleted.')}
        />
      )}
      {isAddressable && <Replicas name={name} reloads={reloads} onReload={reload} />}
    </section>
  )
}

function Facts({ value }: { readonly value: KeyValue }) {
  const { collection, form, text, bytes, etag, expiresAtMs } = value
  const hasMixedEnds = form === 'text' && lineEndsOf(text) === 'mixed'
  return (
    <dl class="facts">
      <div>
        <dt>Kind</dt>
        <dd>
          {collection === undefined ? FORMS[form] : text}
          {hasMixedEnds && ', with mixed line ends that browsers cannot edit'}
        </dd>
      </div>
      {form !== 'json' && (
        <div>
          <dt>Size</dt>
          <dd>{formatBytes(bytes)}</dd>
        </div>
      )}
      <div>
        <dt>Written</dt>
        <dd>{formatTime(stampMs(etag.replaceAll('"', '')))}</dd>
      </div>
      <div>
        <dt>Expires</dt>
        <dd>
          {expiresAtMs === undefined ? 'never' : `in ${formatSpan(expiresAtMs - Date.now())}`}
        </dd>
      </div>
    </dl>
  )
}

function isEditable({ collection, form, text }: KeyValue): boolean {
  return collection === undefined && !(form === 'text' && lineEndsOf(text) === 'mixed')
}
