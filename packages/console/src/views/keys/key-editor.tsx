import { useState } from 'preact/hooks'
import { isUnaddressable, type KeyName } from '../../api/key-name'
import { type KeyValue, readKey, type ValueForm, writeKey } from '../../api/one-key'
import { Problem, problemOf } from '../../api/problem'
import { formatTtl } from '../../format'
import { lineEndsOf } from '../../line-ends'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'
import { takeFocus } from '../../parts/take-focus'
import { ValueText } from '../../parts/value-text'
import { covers, type Permits } from '../../permits'

interface KeyEditorProps {
  /** The name of the key to edit. Absent for a new key. */
  readonly name?: KeyName
  /** Set only for a new key. A user who may not read the key overwrites any value that it has. */
  readonly permits?: Permits
  /** The version that is edited. */
  readonly value?: KeyValue
  readonly onDone: (key: KeyName) => void
  readonly onCancel: () => void
}

/** Sets a key, but only replaces the version that the user has seen. */
export function KeyEditor({ name, permits, value, onDone, onCancel }: KeyEditorProps) {
  const keyspace = useKeyspace()
  const [newName, setNewName] = useState('')
  const [form, setForm] = useState<ValueForm>(value?.form ?? 'text')
  const [text, setText] = useState(value?.text ?? '')
  const ttlLeft = () =>
    value?.expiresAtMs === undefined ? '' : formatTtl(value.expiresAtMs - Date.now())
  const [firstTtl] = useState(ttlLeft)
  const [ttl, setTtl] = useState(firstTtl)
  /** What an empty field means. Only a new key gets the time to live of its keyspace. */
  const emptyTtl = name === undefined ? '' : 'never'
  const [seenEtag, setSeenEtag] = useState(value?.etag)
  /** The value that another client has written meanwhile. */
  const [other, setOther] = useState<KeyValue>()
  const [problem, setProblem] = useState<Problem>()
  const [isBusy, setBusy] = useState(false)
  const key = name ?? newName
  const isBlind = permits !== undefined && covers(permits.write, key) && !covers(permits.read, key)
  const lineEnds = value?.form === 'text' ? lineEndsOf(value.text) : '\n'
  const isUntyped = value?.kind === 'untyped' && form === value.form

  const write = async (event: Event) => {
    event.preventDefault()
    setBusy(true)
    setProblem(undefined)
    try {
      if (isUnaddressable(key)) throw new Problem(400, 'browsers cannot send a URL with this key')
      const textToWrite =
        form === 'text' && lineEnds === '\r\n' ? text.replaceAll('\n', lineEnds) : text
      // An untouched field keeps the time of expiry, however long the edit has taken.
      const isKept = ttl === firstTtl && seenEtag === value?.etag
      await writeKey(
        keyspace,
        key,
        { form, text: textToWrite, ttl: (isKept ? ttlLeft() : ttl.trim()) || emptyTtl, isUntyped },
        isBlind ? null : seenEtag,
      )
      onDone(key)
    } catch (error) {
      const failure = problemOf(error)
      if (failure.status === 412) await showConflict()
      else setProblem(failure)
      setBusy(false)
    }
  }
  const showConflict = async () => {
    try {
      const present = await readKey(keyspace, key)
      setOther(present)
      setSeenEtag(present?.etag)
      setProblem(
        new Problem(
          412,
          present === undefined
            ? 'this key was deleted since you opened it; nothing was written'
            : seenEtag === undefined
              ? 'this key already has a value; nothing was written'
              : 'this key has changed since you opened it; nothing was written',
          'Press Set again to replace the current value.',
        ),
      )
    } catch (error) {
      setProblem(problemOf(error))
    }
  }

  return (
    <form class="editor" onSubmit={write}>
      {name === undefined && (
        <label>
          Key
          <input
            class="key"
            required
            ref={takeFocus}
            spellcheck={false}
            autocapitalize="none"
            value={newName}
            onInput={(event) => {
              setNewName(event.currentTarget.value)
              // `seenEtag` belongs to the previous name.
              setSeenEtag(undefined)
              setOther(undefined)
            }}
          />
        </label>
      )}
      <label>
        {form === 'bytes' ? 'Value, in Base64' : 'Value'}
        <textarea
          class="key"
          rows={8}
          spellcheck={false}
          ref={name === undefined ? null : takeFocus}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </label>
      <div class="tools">
        <label>
          Kind
          <select
            value={form}
            onChange={(event) => setForm(event.currentTarget.value as ValueForm)}
          >
            <option value="text">Text</option>
            <option value="json">JSON</option>
            <option value="bytes">Bytes</option>
          </select>
        </label>
        <label>
          Expires after
          <input
            placeholder={emptyTtl || 'default'}
            aria-describedby="ttl-hint"
            spellcheck={false}
            size={10}
            value={ttl}
            onInput={(event) => setTtl(event.currentTarget.value)}
          />
        </label>
        <span id="ttl-hint" class="quiet">
          such as 30s, 1h30m, 7d or never
        </span>
      </div>
      {isBlind && <p>You may not read this key. If it has a value, that is replaced.</p>}
      {problem !== undefined && <ProblemNote problem={problem} />}
      {other !== undefined && (
        <>
          <h3>Current value</h3>
          <ValueText value={other} />
        </>
      )}
      <div class="buttons">
        <button type="submit" class="main" disabled={isBusy}>
          Set
        </button>
        <button type="button" onClick={onCancel}>
          Cancel
        </button>
      </div>
    </form>
  )
}
