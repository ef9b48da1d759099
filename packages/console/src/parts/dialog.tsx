import type { ComponentChildren } from 'preact'
import { useContext, useEffect, useId, useRef } from 'preact/hooks'
import { IsLoggedIn } from './logged-in'

interface DialogProps {
  readonly title: string
  readonly onClose: () => void
  readonly children: ComponentChildren
}

/**
 * A modal dialog, open while it is mounted. The browser keeps the focus inside, and restores it
 * afterwards. It is closed while the user is logged out, because it would block the login form.
 */
export function Dialog({ title, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  const titleId = useId()
  const isLoggedIn = useContext(IsLoggedIn)
  useEffect(() => {
    if (!isLoggedIn) return
    const element = dialog.current!
    element.showModal()
    return () => element.close()
  }, [isLoggedIn])
  return (
    <dialog ref={dialog} aria-labelledby={titleId} onClose={() => isLoggedIn && onClose()}>
      <h2 id={titleId}>{title}</h2>
      {children}
    </dialog>
  )
}
