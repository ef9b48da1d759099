import { useId } from 'preact/hooks'
import { fromBase64, toBase64 } from '../api/one-key'
import type { Word } from '../item-edits'
import { lineEndsOf } from '../line-ends'

/** A word (the name or the value of a collection's item) in the form in which it is edited. */
export interface WordDraft {
  readonly text: string
  readonly isBase64: boolean
  /** Whether lines end with CR LF, which a text field turns into LF. */
  readonly hasReturns: boolean
}

/** Returns a word's draft. Bytes are edited in Base64, and so is text with mixed line ends. */
export function draftOf(word: Word = ''): WordDraft {
  if (typeof word !== 'string') return { text: word.$bytes, isBase64: true, hasReturns: false }
  const ends = lineEndsOf(word)
  if (ends === 'mixed') return draftOf({ $bytes: toBase64(new TextEncoder().encode(word)) })
  return { text: word.replaceAll('\r\n', '\n'), isBase64: false, hasReturns: ends === '\r\n' }
}

/** @throws Problem if the text is not Base64. */
export function wordOf({ text, isBase64, hasReturns }: WordDraft): Word {
  if (isBase64) return { $bytes: toBase64(fromBase64(text)) }
  return hasReturns ? text.replaceAll('\n', '\r\n') : text
}

interface WordFieldProps {
  readonly label: string
  readonly draft: WordDraft
  readonly rows?: number
  /** Absent if the field can only be read. */
  readonly onChange?: ((draft: WordDraft) => void) | undefined
}

export function WordField({ label, draft, rows = 1, onChange }: WordFieldProps) {
  // The label is linked by id. A label around the text area would include the area's text.
  const id = useId()
  return (
    <div class="word">
      <label for={id}>{draft.isBase64 ? `${label}, in Base64` : label}</label>
      <textarea
        id={id}
        class="key"
        rows={rows}
        spellcheck={false}
        autocapitalize="none"
        readOnly={onChange === undefined}
        value={draft.text}
        onInput={(event) => onChange?.({ ...draft, text: event.currentTarget.value })}
      />
    </div>
  )
}
