import { useMemo, useState } from 'preact/hooks'
import type { Change } from '../api/change'
import type { KeyName } from '../api/key-name'
import type { Problem } from '../api/problem'
import { whyRefused } from '../api/watch'
import { plural } from '../format'
import { ProblemNote } from '../parts/problem-note'
import { Table } from '../parts/table'
import { useWatch } from '../parts/use-watch'
import {
  type Instance,
  instanceOf,
  isHealthy,
  SERVICES_PREFIX,
  selectInstances,
} from '../service-list'

const PATH = `/v1/watch?values=present&prefix=${SERVICES_PREFIX}`
const SHOWN_EVERY_MS = 250
/** The most rows shown, because a longer table makes each change slow to draw. */
const ROWS_MAX = 500
/** The list is marked as out of date if the node's copy of the services is older than this. */
const STALE_MS = 20_000

/** Shows the instances of all services, and follows their changes. */
export function ServicesView({ onKey }: { readonly onKey: (key: KeyName) => void }) {
  const [text, setText] = useState('')
  const { instances, isStale, problem } = useInstances()
  const selected = useMemo(() => selectInstances(instances ?? [], text), [instances, text])
  const names = new Set(selected.map(({ name }) => name))
  return (
    <>
      <h1>Services</h1>
      <p class="lead">The programs that run on all hosts, and whether their checks pass.</p>
      <div class="tools">
        <label>
          Name, host, tag or status
          <input
            class="key"
            data-first
            spellcheck={false}
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
      </div>
      {problem !== undefined && <ProblemNote problem={problem} />}
      <p role="status">
        {instances === undefined && problem === undefined && 'Loading…'}
        {instances !== undefined &&
          `${plural(names.size, 'service')}, ${plural(selected.length, 'instance')}, ` +
            `${selected.filter(isHealthy).length} healthy.`}
        {selected.length > ROWS_MAX && ` The table has the first ${ROWS_MAX}.`}
        {isStale && ' The connection was lost, so this list may be out of date.'}
      </p>
      {instances?.length === 0 && (
        <p>
          To register a program: <code>cassio service web --port 8080 -- ./server</code>
        </p>
      )}
      {selected.length > 0 && (
        <Table
          label="Table of services"
          columns={['Service', 'Status', 'Host', 'Instance', 'Address', 'Tags']}
        >
          <tbody>
            {selected.slice(0, ROWS_MAX).map((each) => (
              <Row key={each.key} instance={each} onKey={onKey} />
            ))}
          </tbody>
        </Table>
      )}
    </>
  )
}

function Row(props: { readonly instance: Instance; readonly onKey: (key: KeyName) => void }) {
  const { key, name, host, id, address, status, reason, tags } = props.instance
  const mark = status === 'passing' ? '' : status === 'critical' ? 'suspected' : 'stale'
  return (
    <tr>
      <th scope="row" class="key">
        {name}
      </th>
      <td>
        <span class={`state ${mark}`}>{status}</span> <span class="quiet">{reason}</span>
      </td>
      <td class="key">{host}</td>
      <td>
        <button type="button" class="plain key" onClick={() => props.onKey(key)}>
          {id}
        </button>
      </td>
      <td class="key">{address}</td>
      <td class="key">{tags.join(' ')}</td>
    </tr>
  )
}

/** `instances` is undefined until the first complete list has arrived. */
function useInstances() {
  const [instances, setInstances] = useState<readonly Instance[]>()
  const [isStale, setStale] = useState(false)
  const [problem, setProblem] = useState<Problem>()
  useWatch((onEnd) => {
    const all = new Map<string, Instance>()
    let isReady = false
    let hasChanged = false
    const source = new EventSource(PATH)
    source.addEventListener('begin', () => {
      isReady = false
      all.clear()
    })
    source.addEventListener('change', ({ data }) => {
      const { key, value } = JSON.parse(data) as Change
      const instance = instanceOf(key, value)
      if (instance === undefined) all.delete(String(key))
      else all.set(instance.key, instance)
      hasChanged = true
    })
    source.addEventListener('ready', () => {
      isReady = true
      hasChanged = true
      setStale(false)
      setProblem(undefined)
    })
    source.addEventListener('heartbeat', ({ data }) => {
      setStale((JSON.parse(data) as { readonly staleMs: number }).staleMs > STALE_MS)
    })
    source.addEventListener('error', () => {
      setStale(true)
      if (source.readyState !== EventSource.CLOSED) return
      void whyRefused(PATH).then((reason) => {
        setProblem(reason)
        onEnd(reason)
      })
    })
    const timer = setInterval(() => {
      if (!isReady || !hasChanged) return
      hasChanged = false
      setInstances([...all.values()])
    }, SHOWN_EVERY_MS)
    return () => {
      source.close()
      clearInterval(timer)
    }
  }, [])
  return { instances, isStale, problem }
}
