import { parseFactorList, ROW_HOLDERS_MAX, type Scheme, schemeOf } from '@cassiopeia/protocol'

/** The options with which a cluster is founded in several datacenters. */
export interface SchemeOptions {
  readonly replicas?: string | undefined
  readonly home?: string | undefined
}

/**
 * Parses the options into a scheme: the replicas per datacenter, and the home datacenters. Without
 * `home`, all datacenters are homes.
 * @returns undefined if the options name no datacenters.
 * @throws RangeError, which names the option that is wrong.
 */
export function foundingScheme({ replicas, home }: SchemeOptions): Scheme | undefined {
  if (replicas === undefined) {
    if (home !== undefined) throw new RangeError('home needs replicas, as in east=3,west=3')
    return undefined
  }
  const factors = parseFactorList(replicas)
  const names = factors.map(([name]) => name)
  const sum = factors.reduce((all, [, factor]) => all + factor, 0)
  if (sum > ROW_HOLDERS_MAX || factors.some(([, factor]) => factor === 0)) {
    throw new RangeError(`replicas: a datacenter has at least 1, all at most ${ROW_HOLDERS_MAX}`)
  }
  const homes = home?.split(',').map((name) => name.trim()) ?? names
  const unknown = homes.find((name) => !names.includes(name))
  if (unknown !== undefined) {
    throw new RangeError(`home: there is no datacenter ${unknown}, only ${names.join(', ')}`)
  }
  return schemeOf(Object.fromEntries(factors), homes)
}

export function schemeViolations(options: SchemeOptions): string[] {
  try {
    foundingScheme(options)
    return []
  } catch (error) {
    return [(error as Error).message]
  }
}
