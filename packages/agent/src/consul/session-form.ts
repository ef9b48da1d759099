import { formatDuration, isObject } from '@cassiopeia/protocol'
import { quoted, refuseProblems } from '../catalog/records'
import { notOffered } from '../http/exchange'
import type { Session, SessionTerms } from '../locks/records'
import { Mistakes } from '../services/definition'
import { durationText, fieldsOf, strayFields, textOf } from './fields'
import { AGENT_CHECK } from './forms'

/** Parses and formats sessions in the JSON of Consul's API. Pure. */

/** Consul's default and limits. */
const LOCK_DELAY_MS = 15_000
const LOCK_DELAY_MS_MAX = 60_000
const TTL_MS_MAX = 86_400_000
/** Consul's minimum is 10 s by default, and can be set lower. */
const TTL_MS_MIN = 1_000
/** Every agent mirrors every session, so these limits keep a session's record small. */
const NAME_CHARACTERS_MAX = 512
const CHECKS_MAX = 16

const FIELDS = 'Name Node LockDelay Behavior TTL Checks NodeChecks ServiceChecks'

/**
 * Parses the body of `PUT /v1/session/create`.
 * @throws CassioError CASSIO_INVALID with all mistakes; HttpError 501.
 */
export function parseSessionTerms(body: unknown, host: string): SessionTerms {
  const fields = fieldsOf(body ?? {}, 'the body')
  const { name = '', node = host, behavior = 'release', lockdelay: delay } = fields
  if (textOf(node).toLowerCase() !== host.toLowerCase()) throw notOffered('sessions of other hosts')
  const mistakes = new Mistakes()
  const demand = (isMet: boolean, problem: string) => isMet || mistakes.all.push(problem)
  mistakes.all.push(...strayFields(fields, FIELDS))
  demand(textOf(name).length <= NAME_CHARACTERS_MAX, 'Name is too long')
  const isKnown = behavior === 'release' || behavior === 'delete'
  demand(isKnown, `Behavior must be release or delete, not ${quoted(behavior)}`)
  const ttl = durationText(fields.ttl)
  const ttlMs = mistakes.duration('TTL', ttl, 1) ?? 0
  const range = `${formatDuration(TTL_MS_MIN)} to ${formatDuration(TTL_MS_MAX)}`
  demand(ttlMs === 0 || (ttlMs >= TTL_MS_MIN && ttlMs <= TTL_MS_MAX), `TTL must be from ${range}`)
  // Consul reads a small number as seconds, and a large number as nanoseconds.
  const delayText = durationText(typeof delay === 'number' && delay < 1_000 ? `${delay}s` : delay)
  const isDelayOff = Object.entries(body ?? {}).some(
    ([each, value]) => /^lock_?delay$/i.test(each) && value !== null && delayText === undefined,
  )
  const delayMs = mistakes.duration('LockDelay', delayText, 0) ?? (isDelayOff ? 0 : LOCK_DELAY_MS)
  const idsOf = (list: unknown) =>
    [list ?? []].flat().map((each) => textOf(isObject(each) ? fieldsOf(each, '').id : each))
  const nodeChecks = [
    ...new Set([AGENT_CHECK, ...idsOf(fields.checks), ...idsOf(fields.nodechecks)]),
  ]
  const serviceChecks = idsOf(fields.servicechecks)
  const count = nodeChecks.length + serviceChecks.length
  demand(count <= CHECKS_MAX, `a session has at most ${CHECKS_MAX} checks`)
  refuseProblems(mistakes.all)
  return {
    name: textOf(name),
    behavior: behavior as SessionTerms['behavior'],
    lockDelayMs: Math.min(delayMs, LOCK_DELAY_MS_MAX),
    ttl: ttl ?? '',
    ttlMs,
    nodeChecks,
    serviceChecks,
  }
}

export function sessionForm(session: Session) {
  const { serviceChecks, index } = session
  return {
    ID: session.id,
    Name: session.name,
    Node: session.host,
    LockDelay: session.lockDelayMs * 1e6,
    Behavior: session.behavior,
    TTL: session.ttl,
    NodeChecks: session.nodeChecks,
    ServiceChecks: serviceChecks.length === 0 ? null : serviceChecks.map((ID) => ({ ID })),
    CreateIndex: index,
    ModifyIndex: index,
  }
}
