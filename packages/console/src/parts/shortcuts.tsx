import { useEffect, useState } from 'preact/hooks'
import { Dialog } from './dialog'

export interface Shortcut {
  readonly key: string
  /** What the shortcut does, as the list of shortcuts shows it. */
  readonly does: string
  run(): void
}

const STORAGE_KEY = 'cassiopeia-shortcuts'

/** Whether a key press may be a shortcut: outside fields and dialogs, with no Ctrl, Alt or Meta. */
function isForPage({ target, ctrlKey, metaKey, altKey }: KeyboardEvent): boolean {
  const isField = target instanceof Element && target.closest('input, textarea, select, dialog')
  return !isField && !ctrlKey && !metaKey && !altKey
}

export function Shortcuts({ shortcuts }: { readonly shortcuts: readonly Shortcut[] }) {
  const [isOpen, setOpen] = useState(false)
  const [isOn, setOn] = useState(() => localStorage.getItem(STORAGE_KEY) !== 'off')
  useEffect(() => {
    const onKey = (event: KeyboardEvent) => {
      if (!isOn || !isForPage(event)) return
      const found = shortcuts.find(({ key }) => key === event.key)
      if (found === undefined && event.key !== '?') return
      event.preventDefault()
      if (found === undefined) setOpen(true)
      else found.run()
    }
    document.addEventListener('keydown', onKey)
    return () => document.removeEventListener('keydown', onKey)
  }, [shortcuts, isOn])
  const turn = (next: boolean) => {
    localStorage.setItem(STORAGE_KEY, next ? 'on' : 'off')
    setOn(next)
  }
  return (
    <>
      <button type="button" class="plain" onClick={() => setOpen(true)}>
        Keyboard shortcuts
      </button>
      {isOpen && (
        <Dialog title="Keyboard shortcuts" onClose={() => setOpen(false)}>
          <dl class="keys">
            {[...shortcuts, { key: '?', does: 'Shows this list' }].map(({ key, does }) => (
              <div key={key}>
                <dt>
                  <kbd>{key}</kbd>
                </dt>
                <dd>{does}</dd>
              </div>
            ))}
            <div>
              <dt>
                <kbd>↑</kbd> <kbd>↓</kbd>
              </dt>
              <dd>Move through a list of keys</dd>
            </div>
          </dl>
          <label class="tick">
            <input
              type="checkbox"
              checked={isOn}
              onChange={(event) => turn(event.currentTarget.checked)}
            />
            Use these shortcuts
          </label>
          <form method="dialog">
            <button type="submit">Close</button>
          </form>
        </Dialog>
      )}
    </>
  )
}
