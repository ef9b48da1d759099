import { isObject } from '@cassiopeia/protocol'
import { quoted, type Service, serviceProblems } from '../catalog/records'
import {
  CHECK_DEFAULTS,
  type Check,
  INTERVAL_MS_MIN,
  parseCheckDuration,
  parseTarget,
} from '../checks/check'

/** A service of this host, as flags, settings or a request define it. Pure. */
export interface Definition extends Omit<Service, 'host' | 'status' | 'reason'> {
  readonly checks: readonly Check[]
  /** Consul's EnableTagOverride. The API reports it, but it has no effect: nothing changes tags. */
  readonly allowsTagOverride?: boolean | undefined
}

export interface HostIdentity {
  readonly host: string
  /** The default address of the host's services. */
  readonly address: string
}

export const CHECKS_MAX = 16

const FIELDS = 'name id address port tags meta check every timeout failures remove-after'.split(' ')

/** The id that Consul would give the check. Programs use this id to report to a ttl check. */
export function checkId(serviceId: string, index: number, count: number): string {
  return count === 1 ? `service:${serviceId}` : `service:${serviceId}:${index + 1}`
}

/** Collects the mistakes of several fields, so that all are reported together. */
export class Mistakes {
  readonly all: string[] = []

  /** @returns what `read` returns; undefined if the value is absent, or if `read` throws. */
  read<T>(name: string, value: unknown, read: (value: unknown) => T): T | undefined {
    try {
      return value === undefined ? undefined : read(value)
    } catch (error) {
      this.all.push(`${name}: ${(error as Error).message}`)
      return undefined
    }
  }

  duration(name: string, value: unknown, minMs = INTERVAL_MS_MIN): number | undefined {
    return this.read(name, value, (text) => parseCheckDuration(text, minMs))
  }
}

/**
 * Parses a service from the fields of a settings file, or from flags. Numbers may be text.
 * @returns the definition, or all its mistakes.
 */
export function readDefinition(fields: unknown, identity: HostIdentity): Definition | string[] {
  if (!isObject(fields)) return ['expected a service, such as { name: web, port: 8080 }']
  const mistakes = new Mistakes()
  for (const name of Object.keys(fields).filter((each) => !FIELDS.includes(each))) {
    mistakes.all.push(`unknown field ${quoted(name)}; a service has ${FIELDS.join(', ')}`)
  }
  const { name, address = identity.address, tags = [], meta = {}, check = [] } = fields
  const port = numberOf(fields.port ?? 0)
  const id = fields.id ?? (port === 0 ? name : `${name}-${port}`)
  const record = { id, name, address, port, tags: listOf(tags), meta }
  const problems = serviceProblems({ ...record, host: identity.host, status: 'passing' })
  // A default id is made of the name and the port, so a mistake in it is already reported.
  const isNoDuplicate = (problem: string) => fields.id !== undefined || !problem.startsWith('id ')
  mistakes.all.push(...problems.filter(isNoDuplicate))
  const terms = {
    everyMs: mistakes.duration('every', fields.every) ?? CHECK_DEFAULTS.everyMs,
    timeoutMs: mistakes.duration('timeout', fields.timeout, 1) ?? CHECK_DEFAULTS.timeoutMs,
    failures: mistakes.read('failures', fields.failures, parseFailures) ?? CHECK_DEFAULTS.failures,
    removeAfterMs: mistakes.duration('remove-after', fields['remove-after']),
  }
  const texts = listOf(check)
  if (texts.length > CHECKS_MAX) mistakes.all.push(`a service has at most ${CHECKS_MAX} checks`)
  const checks = texts.flatMap((text, i) => {
    const target = mistakes.read('check', text, (each) => parseTarget(String(each)))
    return target ? [{ id: checkId(String(id), i, texts.length), target, ...terms }] : []
  })
  if (mistakes.all.length > 0) return mistakes.all
  return { ...record, checks } as Definition
}

export function parseFailures(value: unknown): number {
  const count = numberOf(value) as number
  if (Number.isInteger(count) && count >= 1 && count <= 1_000) return count
  throw new RangeError(`expected a whole number from 1 to 1000, not ${quoted(value)}`)
}

function numberOf(value: unknown): unknown {
  return typeof value === 'string' && /^\d{1,9}$/.test(value) ? Number(value) : value
}

function listOf(value: unknown): unknown[] {
  return Array.isArray(value) ? value : [value]
}
