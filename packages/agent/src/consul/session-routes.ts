import type { CassioError } from '@cassiopeia/protocol'
import { Topic } from '../copies/indexes'
import { HttpError, json, jsonBody, type Request, type Routes } from '../http/exchange'
import {
  isSessionId,
  LOCKS_PREFIX,
  parseSession,
  SESSIONS_PREFIX,
  sessionKey,
} from '../locks/records'
import type { LocalServices } from '../services/local-services'
import { blocking, blockingOnCluster, type ReadContext } from './blocking'
import { AGENT_CHECK } from './forms'
import { parseSessionTerms, sessionForm } from './session-form'

export function sessionRoutes(reading: ReadContext, services: LocalServices): Routes {
  const { copies, locks, host } = reading
  const { sessions } = locks
  /** A read-only agent must not let its clients end other clients' sessions. */
  const requireWritable = () => {
    if (locks.hasWritableKeys) return
    throw new HttpError(403, 'sessions need keys to lock; start the agent with --writable PREFIX')
  }
  const list = (request: Request, ofHost?: string) => {
    const copy = copies.locks
    if (copy === undefined) requireWritable()
    // Listing sessions is a consistent read, unless the client asks for `stale`.
    if (!request.query.has('stale')) request.query.set('consistent', '')
    return blocking(reading, request, { copy: copy!, topic: Topic.sessions }, () => {
      const all = copy!
        .keys(SESSIONS_PREFIX)
        .flatMap((k) => parseSession(copies.lockValue(k)) ?? [])
      return json(all.filter((each) => (ofHost ?? each.host) === each.host).map(sessionForm))
    })
  }
  return {
    'PUT /v1/session/create': async (request) => {
      requireWritable()
      const terms = parseSessionTerms(request.body.length > 0 ? jsonBody(request) : {}, host)
      for (const id of [...terms.nodeChecks, ...terms.serviceChecks]) {
        const monitor = services.monitor(id)
        if (id === AGENT_CHECK || (monitor?.status ?? 'critical') !== 'critical') continue
        const state = monitor === undefined ? 'does not exist on this host' : 'is critical'
        throw new HttpError(500, `the check ${JSON.stringify(id)} ${state}`)
      }
      const { id } = await sessions.create(terms).catch((error: CassioError) => {
        if (error.code !== 'CASSIO_FORBIDDEN') throw error
        throw new HttpError(403, `sessions need the grants read and write for ${LOCKS_PREFIX}`)
      })
      return json({ ID: id })
    },
    'PUT /v1/session/renew/*': async (_, id) => {
      requireWritable()
      const session = isSessionId(id) ? await sessions.renew(id) : undefined
      if (session !== undefined) return json([sessionForm(session)])
      throw new HttpError(404, `Session id '${id}' not found`)
    },
    'PUT /v1/session/destroy/*': async (_, id) => {
      requireWritable()
      await sessions.destroy(checked(id))
      return json(true)
    },
    'GET /v1/session/info/*': (request, id) => {
      if (copies.locks === undefined) requireWritable()
      const topic = Topic.key(sessionKey(checked(id)))
      return blockingOnCluster(reading, request, topic, async (untilMs) => {
        const session = await sessions.find(id, untilMs)
        // An ended session gets the highest index, to exceed any index from its host's clock.
        if (session === undefined) return { ...json([]), index: Number.MAX_SAFE_INTEGER }
        return { ...json([sessionForm(session)]), index: session.index }
      })
    },
    'GET /v1/session/list': (request) => list(request),
    'GET /v1/session/node/*': list,
  }
}

/** Whether sessions tied to this check must end. For `AGENT_CHECK`, the agent's lease decides. */
export function hasCheckFailed(services: LocalServices, id: string): boolean {
  if (id === AGENT_CHECK) return false
  const monitor = services.monitor(id)
  return monitor === undefined || monitor.status === 'critical'
}

function checked(id: string): string {
  if (isSessionId(id)) return id
  throw new HttpError(400, `${JSON.stringify(id)} is not the ID of a session`)
}
