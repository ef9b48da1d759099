import type { Catalog } from '../catalog/catalog'
import type { Service } from '../catalog/records'

/** Maps a DNS name in the agent's domain to an address or to a service's instances. Pure. */

/** The label of the zone's name server. */
export const SERVER_LABEL = 'ns'

export interface Names {
  /** A name may have this label just before the domain, as in Consul. */
  readonly datacenter: string
  /** The address at which clients reach this server. */
  readonly serverAddress: string
}

/** What a name stands for: an address, or healthy instances. The caller may modify the array. */
export type Meaning = { readonly address: string } | { readonly instances: Service[] }

/**
 * A name without records, but with names below it. Resolvers ask for the parents of a name first,
 * and would stop at "no such name" (RFC 8020).
 */
const PARENT: Meaning = { instances: [] }

/**
 * @param labels The labels of a DNS name, in lower case and without the domain.
 * @returns undefined if there is no such name.
 */
export function meaningOf(
  labels: readonly string[],
  catalog: Catalog,
  names: Names,
): Meaning | undefined {
  if (labels.length === 1 && labels[0] === SERVER_LABEL) return { address: names.serverAddress }
  const rest = [...labels]
  if (datacenterLabelOf(labels) === names.datacenter.toLowerCase()) rest.pop()
  const kind = rest.pop()
  if (kind !== undefined && !isKind(kind)) return undefined
  if (rest.length === 0) return PARENT
  if (kind === 'service') return serviceOf(rest, catalog)
  return kind === 'node' ? hostOf(rest.join('.'), catalog) : addressOf(rest.join('.'))
}

/** Returns the datacenter in a name: the last label, unless that is `service`, `node` or `addr`. */
export function datacenterLabelOf(labels: readonly string[]): string | undefined {
  const last = labels.at(-1)
  return last === undefined || isKind(last) ? undefined : last
}

function isKind(label: string): boolean {
  return label === 'service' || label === 'node' || label === 'addr'
}

/** Resolves NAME, TAG.NAME, _NAME._tcp or _NAME._TAG. Dots are ambiguous: the longest NAME wins. */
function serviceOf(labels: readonly string[], catalog: Catalog): Meaning | undefined {
  const tagged = (name: string, tag: string): Meaning => ({
    instances: catalog
      .healthy(name)
      .filter(({ tags }) => tag === '' || tags.some((each) => isNamed(each, tag))),
  })
  const last = labels.at(-1)!
  const isSrvForm = last.startsWith('_')
  if (isSrvForm && labels.length === 1) return PARENT
  const parts = isSrvForm ? labels.slice(0, -1) : labels
  const whole = parts.join('.')
  if (isSrvForm) {
    const tag = last === '_tcp' || last === '_udp' ? '' : last.slice(1)
    if (whole.startsWith('_') && catalog.has(whole.slice(1))) return tagged(whole.slice(1), tag)
  } else {
    for (let at = 0; at < parts.length; at += 1) {
      const name = parts.slice(at).join('.')
      if (catalog.has(name)) return tagged(name, parts.slice(0, at).join('.'))
    }
  }
  return isParent(whole, catalog.names()) ? PARENT : undefined
}

function isParent(name: string, names: readonly string[]): boolean {
  return names.some((each) => each.toLowerCase().endsWith(`.${name}`))
}

function hostOf(name: string, catalog: Catalog): Meaning | undefined {
  const exact = catalog.host(name)
  if (exact !== undefined) return exact
  const hosts = catalog.hosts()
  const names = hosts.map((each) => each.name)
  const found = hosts.find((each) => isNamed(each.name, name))
  return found ?? (isParent(name, names) ? PARENT : undefined)
}

/** Decodes an IP address from hexadecimal digits, the form that SRV targets use. */
function addressOf(name: string): Meaning | undefined {
  if (/^[0-9a-f]{8}$/.test(name)) return { address: Buffer.from(name, 'hex').join('.') }
  return /^[0-9a-f]{32}$/.test(name) ? { address: name.match(/..../g)!.join(':') } : undefined
}

function isNamed(name: string, lowerCase: string): boolean {
  return name.toLowerCase() === lowerCase
}
