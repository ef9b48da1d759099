import { useState } from 'preact/hooks'
import type { KeyValue } from '../api/one-key'
import { formatBytes } from '../format'
import { hexDump } from '../hex-dump'

/** Only this much is shown at first: longer values are slow to lay out, and seldom read whole. */
const CHARACTERS_SHOWN = 65_536
const BYTES_SHOWN = 4_096

/** Shows a value as text. HTML in the value is not interpreted, as Preact makes a text node. */
export function ValueText({ value }: { readonly value: KeyValue }) {
  const [isWhole, setWhole] = useState(false)
  const { form, text, bytes } = value
  const whole = form === 'bytes' ? atob(text) : text
  const max = form === 'bytes' ? BYTES_SHOWN : CHARACTERS_SHOWN
  const shown = isWhole ? whole : whole.slice(0, max)
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls must take the focus */}
      <pre class={`value ${form}`} tabIndex={0}>
        {form === 'bytes' ? hexDump(shown) : shown}
      </pre>
      {shown.length < whole.length && (
        <button type="button" onClick={() => setWhole(true)}>
          Show all {formatBytes(bytes)}
        </button>
      )}
    </>
  )
}
