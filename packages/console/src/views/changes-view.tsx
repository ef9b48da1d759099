import { useEffect, useState } from 'preact/hooks'
import type { Change } from '../api/change'
import { type KeyName, showKey } from '../api/key-name'
import type { Problem } from '../api/problem'
import { previewOf, previewOfCollection } from '../api/value-preview'
import { watchKeys } from '../api/watch'
import { addToLog, EMPTY_LOG, type Reported } from '../changes-log'
import { formatTime, plural, stampMs } from '../format'
import { KeyspaceChoice, type KeyspaceChoiceProps, useKeyspace } from '../parts/keyspace-choice'
import { ProblemNote, sentence } from '../parts/problem-note'

/**
 * New changes are shown at this interval. Hundreds may arrive in a second, and showing each
 * immediately would keep the page busy, and be too fast to read.
 */
const SHOWN_EVERY_MS = 250

interface ChangesViewProps {
  readonly keyspaces: KeyspaceChoiceProps
  readonly onKey: (key: KeyName) => void
}

export function ChangesView({ keyspaces, onKey }: ChangesViewProps) {
  const keyspace = useKeyspace()
  const [draft, setDraft] = useState('')
  const [prefix, setPrefix] = useState<string>()
  const [state, setState] = useState<'connecting' | 'open' | 'broken'>('connecting')
  const [problem, setProblem] = useState<Problem>()
  const [log, setLog] = useState(EMPTY_LOG)

  useEffect(() => {
    if (prefix === undefined) return
    let pending: Reported[] = []
    const show = () => {
      if (pending.length === 0) return
      const reported = pending
      pending = []
      setLog((last) => addToLog(last, reported))
    }
    const timer = setInterval(show, SHOWN_EVERY_MS)
    const add = (reported: Reported) => pending.push(reported)
    setLog(EMPTY_LOG)
    setProblem(undefined)
    setState('connecting')
    const end = watchKeys(
      { prefix },
      {
        onOpen: () => setState('open'),
        onBreak: () => setState('broken'),
        onChange: (change) => add({ change }),
        onGap: (gap) => add({ gap, atMs: Date.now() }),
        onEnd: (reason) => {
          setProblem(reason)
          setPrefix(undefined)
        },
      },
      keyspace,
    )
    return () => {
      end()
      clearInterval(timer)
      show()
    }
  }, [prefix])

  const startOrStop = (event: Event) => {
    event.preventDefault()
    setPrefix(prefix === undefined ? draft : undefined)
  }
  const states = {
    connecting: 'Connecting…',
    open: 'Watching.',
    broken: 'The connection was lost. The browser is connecting again.',
  }
  return (
    <>
      <h1>Changes</h1>
      <p class="lead">Each change to a key, as it happens.</p>
      <form class="tools" onSubmit={startOrStop}>
        <KeyspaceChoice {...keyspaces} />
        <label>
          Keys that begin with
          <input
            class="key"
            data-first
            placeholder="any"
            spellcheck={false}
            autocapitalize="none"
            disabled={prefix !== undefined}
            value={draft}
            onInput={(event) => setDraft(event.currentTarget.value)}
          />
        </label>
        <button type="submit" class="main">
          {prefix === undefined ? 'Watch' : 'Stop'}
        </button>
      </form>
      {problem !== undefined &&
        (problem.status === 404 ? (
          <p>This node does not report changes.</p>
        ) : (
          <ProblemNote problem={problem} />
        ))}
      {/* The count is no status: it would be read out at each change. */}
      <p>
        <span role="status">{prefix !== undefined && states[state]}</span>
        {prefix !== undefined && ` ${plural(log.count, 'change')} so far.`}
      </p>
      {log.rows.length > 0 && (
        <ol class="changes" aria-label="Changes, newest first">
          {log.rows.map((row) =>
            'gap' in row ? (
              <li key={row.id} class="gap">
                <span class="time">{formatTime(row.atMs)}</span>
                <span>Changes may be missing here: {sentence(row.gap)}</span>
              </li>
            ) : (
              <ChangeRow key={row.id} change={row.change} onKey={onKey} />
            ),
          )}
        </ol>
      )}
    </>
  )
}

interface ChangeRowProps {
  readonly change: Change
  readonly onKey: (key: KeyName) => void
}

function ChangeRow({ change, onKey }: ChangeRowProps) {
  const { key, stamp, value, collection, deleted, overwritten } = change
  return (
    <li>
      <span class="time">{formatTime(stampMs(stamp))}</span>
      <button type="button" class="plain key" onClick={() => onKey(key)}>
        {showKey(key)}
      </button>
      {deleted || overwritten ? (
        <span class="quiet">{deleted ? 'deleted' : 'set, and overwritten since'}</span>
      ) : (
        <span class="key preview">
          {(collection ? previewOfCollection(collection) : previewOf(value)).text}
        </span>
      )}
    </li>
  )
}
