import { KEY_KINDS } from '@cassiopeia/protocol'
import type { KeyName } from './api/key-name'

export interface Instance {
  readonly key: string
  readonly name: string
  readonly host: string
  readonly id: string
  /** With the port, if there is one. */
  readonly address: string
  readonly status: string
  readonly reason: string
  readonly tags: readonly string[]
}

export const SERVICES_PREFIX: string = KEY_KINDS.service.prefix

/**
 * Reads a service's record for display. No field is trusted, since clients with write access can
 * store anything. Service agents check more strictly, and may ignore records shown here. Pure.
 * @returns undefined if the value does not have the form of a record.
 */
export function instanceOf(key: KeyName, value: unknown): Instance | undefined {
  const fields = (value ?? {}) as Record<string, unknown>
  const { name, host, id, address, port, status, reason = '', tags = [] } = fields
  if (!Array.isArray(tags) || typeof port !== 'number') return undefined
  const texts = [name, host, id, address, status, reason, ...tags]
  if (!texts.every((text) => typeof text === 'string')) return undefined
  if (key !== `${SERVICES_PREFIX}${name}/${host}/${id}`) return undefined
  const withPort = String(address).includes(':') ? `[${address}]:${port}` : `${address}:${port}`
  const where = port === 0 ? address : withPort
  return { key, name, host, id, address: where, status, reason, tags } as Instance
}

export function isHealthy({ status }: Instance): boolean {
  return status === 'passing' || status === 'warning'
}

/** Returns the instances that match `text`. Those that are not passing come first. */
export function selectInstances(all: readonly Instance[], text: string): Instance[] {
  const wanted = text.trim().toLowerCase()
  const rank = ({ status }: Instance) => Number(status === 'passing')
  return all
    .filter(({ key, address, status, tags }) =>
      [key.slice(SERVICES_PREFIX.length), address, status, ...tags].some((each) =>
        each.toLowerCase().includes(wanted),
      ),
    )
    .sort((a, b) => rank(a) - rank(b) || (a.key < b.key ? -1 : 1))
}
