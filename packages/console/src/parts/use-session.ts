import { useCallback, useEffect, useState } from 'preact/hooks'
import type { Session } from '../api/answers'
import type { Problem } from '../api/problem'
import { usePoll } from './use-poll'

const EVERY_MS = 2_000

export interface SessionState {
  /** Undefined until the node has answered. */
  readonly session?: Session | undefined
  /** The latest logged-in session, kept after a logout. An unchanged session keeps its object. */
  readonly latest?: Session | undefined
  /** Why the node has not answered yet. */
  readonly problem?: Problem | undefined
  readonly setSession: (session: Session) => void
}

/** Polls the session, so that the page notices when the login ends or the user's grants change. */
export function useSession(): SessionState {
  const [known, setKnown] = useState<Pick<SessionState, 'session' | 'latest'>>({})
  const setSession = useCallback((session: Session) => {
    setKnown((last) => {
      if (JSON.stringify(session) === JSON.stringify(last.session)) return last
      return { session, latest: session.rights === 'none' ? last.latest : session }
    })
  }, [])
  const poll = usePoll<Session>('/v1/session', EVERY_MS, known.session?.rights !== 'none')
  useEffect(() => {
    if (poll.answer !== undefined) setSession(poll.answer)
  }, [poll.answer, setSession])
  return { ...known, problem: known.session === undefined ? poll.problem : undefined, setSession }
}
