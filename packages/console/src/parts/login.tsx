import { useState } from 'preact/hooks'
import type { Session } from '../api/answers'
import { askJson } from '../api/ask'
import { type Problem, problemOf } from '../api/problem'
import { ProblemNote } from './problem-note'
import { takeFocus } from './take-focus'

/** Exchanges a password for a session cookie that no script can read, not even this page's. */
export function Login({ onSession }: { readonly onSession: (session: Session) => void }) {
  const [user, setUser] = useState('')
  const [password, setPassword] = useState('')
  const [problem, setProblem] = useState<Problem>()
  const [isBusy, setBusy] = useState(false)
  const logIn = async (event: Event) => {
    event.preventDefault()
    const name = user.trim()
    setBusy(true)
    setProblem(undefined)
    try {
      onSession(
        await askJson<Session>('/v1/session', {
          method: 'POST',
          headers: { 'Content-Type': 'application/json' },
          body: JSON.stringify(name === '' ? { secret: password } : { user: name, password }),
        }),
      )
    } catch (error) {
      setProblem(problemOf(error))
      setBusy(false)
    }
  }
  return (
    <form class="login" onSubmit={logIn}>
      <h1>Log in to this cluster</h1>
      <p>Enter your name and password. A token, or the secret of the cluster, needs no name.</p>
      <label>
        Name
        <input
          autocomplete="username"
          spellcheck={false}
          autocapitalize="none"
          ref={takeFocus}
          value={user}
          onInput={(event) => setUser(event.currentTarget.value)}
        />
      </label>
      <label>
        Password, token or secret
        <input
          type="password"
          autocomplete="current-password"
          required
          value={password}
          onInput={(event) => setPassword(event.currentTarget.value)}
        />
      </label>
      {problem !== undefined && <ProblemNote problem={problem} />}
      <button type="submit" class="main" disabled={isBusy}>
        Log in
      </button>
    </form>
  )
}
