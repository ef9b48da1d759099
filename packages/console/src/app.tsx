import { KEY_KINDS, type NodeStatus } from '@cassiopeia/protocol'
import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Session } from './api/answers'
import { ask } from './api/ask'
import type { KeyName } from './api/key-name'
import { DEFAULT_KEYSPACE } from './api/keyspace'
import { useTraffic } from './charts/use-traffic'
import { ChosenKeyspace } from './parts/keyspace-choice'
import { IsLoggedIn } from './parts/logged-in'
import { Login } from './parts/login'
import { ProblemNote } from './parts/problem-note'
import { type Shortcut, Shortcuts } from './parts/shortcuts'
import { ThemeChoice } from './parts/theme'
import { usePoll } from './parts/use-poll'
import { useSession } from './parts/use-session'
import { isReadOnly, overlaps, type Permits, permitsByKeyspace, permitsOf } from './permits'
import { ChangesView } from './views/changes-view'
import { ClusterView } from './views/cluster/cluster-view'
import { FilesView } from './views/files-view'
import { KeysView, type Selection } from './views/keys/keys-view'
import { LocksView } from './views/locks-view'
import { PlacementView } from './views/placement/placement-view'
import { ServicesView } from './views/services-view'
import { SqlView } from './views/sql-view'
import { TablesView } from './views/tables/tables-view'
import { UsersView } from './views/users-view'

const VIEWS = {
  cluster: 'Cluster',
  keys: 'Keys',
  placement: 'Placement',
  changes: 'Changes',
  files: 'Files',
  users: 'Users',
  sql: 'SQL',
  services: 'Services',
  locks: 'Locks',
  tables: 'CQL tables',
}
type View = keyof typeof VIEWS

const STATUS_EVERY_MS = 2_000
const NO_PERMITS = permitsOf(undefined)

/** The view that the URL's fragment names. */
function viewInAddress(): View {
  const name = location.hash.slice(1)
  return Object.hasOwn(VIEWS, name) ? (name as View) : 'cluster'
}

/** The views in which the user may see something. */
function viewsFor(
  { read, abilities }: Permits,
  inKeyspaces: readonly Permits[],
  session: Session | undefined,
): readonly View[] {
  const isShown: Readonly<Record<View, boolean>> = {
    cluster: abilities.includes('metrics'),
    keys: inKeyspaces.length > 0,
    placement: inKeyspaces.some((each) => each.read.length > 0),
    changes: inKeyspaces.some((each) => each.read.length > 0),
    files: abilities.includes('read-files'),
    users: session?.hasSecret === true && abilities.includes('users'),
    sql: overlaps(read, KEY_KINDS.sql.prefix),
    services: overlaps(read, KEY_KINDS.service.prefix),
    locks: inKeyspaces.length > 0,
    tables: session?.readsTables === true,
  }
  return (Object.keys(VIEWS) as View[]).filter((view) => isShown[view])
}

export function App() {
  const [wanted, setView] = useState(viewInAddress)
  const [selection, setSelection] = useState<Selection>()
  const [placementKey, setPlacementKey] = useState<KeyName>()
  const [chosen, setChosen] = useState<string>()
  const theme = useTheme()
  const main = useRef<HTMLElement>(null)

  const { session, latest, problem, setSession } = useSession()
  const isLoggedIn = session !== undefined && session.rights !== 'none'
  const permits = useMemo(() => permitsOf(latest), [latest])
  const byKeyspace = useMemo(() => permitsByKeyspace(latest), [latest])
  const names = [...byKeyspace.keys()]
  // A dropped keyspace stays chosen, so that no edit goes to another keyspace by accident.
  const keyspace = chosen ?? names[0] ?? DEFAULT_KEYSPACE
  const keyPermits = byKeyspace.get(keyspace) ?? NO_PERMITS
  const views = useMemo(
    () => viewsFor(permits, [...byKeyspace.values()], latest),
    [permits, latest],
  )
  const view = views.includes(wanted) ? wanted : views[0]
  const mayWrite = keyPermits.write.length > 0
  const hasMetrics = isLoggedIn && permits.abilities.includes('metrics')
  const status = usePoll<NodeStatus>('/v1/status', STATUS_EVERY_MS, hasMetrics)
  const traffic = useTraffic(hasMetrics)
  const hasExpired = status.problem?.status === 401
  useEffect(() => {
    // The session's cookie expires after 12 hours.
    if (hasExpired) setSession({ rights: 'none', hasSecret: true })
  }, [hasExpired])

  useEffect(() => {
    const follow = () => setView(viewInAddress())
    window.addEventListener('hashchange', follow)
    return () => window.removeEventListener('hashchange', follow)
  }, [])
  useEffect(() => {
    document.title = view === undefined ? 'Cassiopeia' : `${VIEWS[view]} – Cassiopeia`
  }, [view])

  const shortcuts = useMemo(
    () => shortcutsFor(views, mayWrite, () => setSelection('new')),
    [views, mayWrite],
  )
  const choose = (name: string | undefined) => {
    setChosen(name)
    setSelection(undefined)
    setPlacementKey(undefined)
  }
  const keyspaces = { names, onChoose: choose }
  const openKey = (key: KeyName, name = DEFAULT_KEYSPACE) => {
    if (name !== keyspace) choose(name)
    setSelection({ key })
    location.hash = 'keys'
  }
  const openChosenKey = (key: KeyName) => openKey(key, keyspace)
  const logOut = async () => {
    const answer = await ask('/v1/session', { method: 'DELETE' })
    if (answer.status === 200) {
      const { warning } = (await answer.json()) as { warning: string }
      alert(`This browser is logged out, but ${warning}.`)
    }
    location.reload()
  }

  return (
    <IsLoggedIn.Provider value={isLoggedIn}>
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <header class="top">
        <a class="brand" href="#cluster">
          <Constellation />
          Cassiopeia
        </a>
        {isLoggedIn && (
          <nav aria-label="Views">
            {views.map((name) => (
              <a key={name} href={`#${name}`} aria-current={name === view ? 'page' : undefined}>
                {VIEWS[name]}
              </a>
            ))}
          </nav>
        )}
        <div class="session">
          {isLoggedIn && session.hasSecret && session.user !== undefined && (
            <span class="quiet user-name" title={session.user}>
              <span class="unseen">Logged in as </span>
              <strong>{session.user}</strong>
            </span>
          )}
          {isLoggedIn && [permits, ...byKeyspace.values()].every(isReadOnly) && (
            <span class="quiet">Read-only</span>
          )}
          <ThemeChoice onChange={theme.renew} />
          {/* The browser itself sends a certificate or a password, so the page cannot stop that. */}
          {isLoggedIn &&
            session.hasSecret &&
            !['certificate', 'password'].includes(session.method ?? '') && (
              <button type="button" onClick={logOut}>
                Log out
              </button>
            )}
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        {problem !== undefined && <ProblemNote problem={problem} />}
        {session?.rights === 'none' && (
          <Login
            onSession={(next) => {
              if (next.user !== latest?.user) choose(undefined)
              setSession(next)
            }}
          />
        )}
        {latest !== undefined && (
          // The views stay mounted after a logout, so that unfinished input is still there after
          // the next login of the same user.
          <div key={latest.user} hidden={!isLoggedIn}>
            {view === undefined && (
              <>
                <h1>Nothing to show</h1>
                <p>
                  This login has no permission for keys, tables, files or metrics. An administrator
                  can grant one: <code>cassio grant {latest.user} read PREFIX</code>
                </p>
              </>
            )}
            {view === 'cluster' && (
              <ClusterView
                status={status}
                traffic={traffic}
                theme={theme.version}
                onKey={openKey}
              />
            )}
            <ChosenKeyspace.Provider key={keyspace} value={keyspace}>
              {view === 'keys' && (
                <KeysView
                  permits={keyPermits}
                  keyspaces={keyspaces}
                  selection={selection}
                  onSelect={setSelection}
                  onPlacement={(key) => {
                    setPlacementKey(key)
                    location.hash = 'placement'
                  }}
                />
              )}
              {view === 'placement' && (
                <PlacementView
                  permits={keyPermits}
                  keyspaces={keyspaces}
                  selected={placementKey}
                  onSelect={setPlacementKey}
                />
              )}
              {view === 'changes' && <ChangesView keyspaces={keyspaces} onKey={openChosenKey} />}
              {view === 'locks' && isLoggedIn && (
                <LocksView permits={keyPermits} keyspaces={keyspaces} onKey={openChosenKey} />
              )}
            </ChosenKeyspace.Provider>
            {view === 'files' && <FilesView mayWrite={permits.abilities.includes('write-files')} />}
            {view === 'services' && isLoggedIn && <ServicesView onKey={openKey} />}
            {view === 'users' && isLoggedIn && <UsersView />}
            {view === 'sql' && isLoggedIn && <SqlView />}
            {view === 'tables' && isLoggedIn && <TablesView />}
          </div>
        )}
      </main>
      <footer>
        {hasMetrics && status.answer !== undefined && (
          <span>
            {status.answer.address}, version {status.answer.version}
            {status.answer.commit !== undefined && ` (${status.answer.commit})`}
          </span>
        )}
        {isLoggedIn && <Shortcuts shortcuts={shortcuts} />}
      </footer>
    </IsLoggedIn.Provider>
  )
}

function shortcutsFor(
  shown: readonly View[],
  mayWrite: boolean,
  newKey: () => void,
): readonly Shortcut[] {
  const views = shown.map((name, i) => ({
    key: String((i + 1) % 10),
    does: `Shows ${VIEWS[name]}`,
    run: () => {
      location.hash = name
    },
  }))
  const field = {
    key: '/',
    does: 'Goes to the first field',
    run: () => document.querySelector<HTMLElement>('[data-first]')?.focus(),
  }
  const create = {
    key: 'n',
    does: 'Creates a key',
    run: () => {
      location.hash = 'keys'
      newKey()
    },
  }
  return [...views, field, ...(mayWrite ? [create] : [])]
}

/** `version` counts theme changes. Charts repaint in the new colours whenever `version` rises. */
function useTheme(): { readonly version: number; readonly renew: () => void } {
  const [version, setVersion] = useState(0)
  const renew = () => setVersion((last) => last + 1)
  useEffect(() => {
    const system = matchMedia('(prefers-color-scheme: dark)')
    system.addEventListener('change', renew)
    return () => system.removeEventListener('change', renew)
  }, [])
  return { version, renew }
}

/** The logo: the five bright stars of Cassiopeia. */
function Constellation() {
  return (
    <svg viewBox="0 0 32 20" aria-hidden="true">
      <path d="M2 4 9 15 16 9 23 17 30 5" />
      <circle cx={2} cy={4} r={2} />
      <circle cx={9} cy={15} r={2.4} />
      <circle cx={16} cy={9} r={2.4} />
      <circle cx={23} cy={17} r={2} />
      <circle cx={30} cy={5} r={1.6} />
    </svg>
  )
}
