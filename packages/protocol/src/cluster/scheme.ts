/** The replicas of a partition in one datacenter. */
export interface DatacenterReplicas {
  /** The datacenter's name. */
  readonly datacenter: string
  /** How many replicas it has: at least 1. */
  readonly factor: number
  /** Whether it is part of the *home*: the datacenters that decide QUORUM and atomic operations. */
  readonly isHome: boolean
}

/**
 * The datacenters that count towards consistency levels, sorted by name. At least one belongs to
 * the home. Replicas in unlisted datacenters receive writes, but no level waits for them.
 *
 * @see docs/internals/datacenters.md
 */
export type Scheme = readonly DatacenterReplicas[]

/** Replication factors by the name of the datacenter, as in `{ east: 3, west: 3 }`. */
export type DatacenterFactors = Readonly<Record<string, number>>

const FACTOR_MAX = 255

/** The number of replicas in the home. QUORUM is a majority of them. */
export function homeFactor(scheme: Scheme): number {
  return scheme.reduce((sum, { factor, isHome }) => sum + (isHome ? factor : 0), 0)
}

export function homeOf(scheme: Scheme): string[] {
  return scheme.filter(({ isHome }) => isHome).map(({ datacenter }) => datacenter)
}

/** Builds a scheme. Datacenters with the factor 0 are left out. */
export function schemeOf(factors: DatacenterFactors, home: readonly string[]): Scheme {
  return Object.entries(factors)
    .filter(([, factor]) => factor > 0)
    .map(([datacenter, factor]) => ({ datacenter, factor, isHome: home.includes(datacenter) }))
    .sort((a, b) => (a.datacenter < b.datacenter ? -1 : 1))
}

export function isSameScheme(a: Scheme | undefined, b: Scheme | undefined): boolean {
  if (a === b) return true
  if (a === undefined || b === undefined || a.length !== b.length) return false
  return a.every(({ datacenter, factor, isHome }, at) => {
    const other = b[at]!
    return datacenter === other.datacenter && factor === other.factor && isHome === other.isHome
  })
}

/** Returns a text such as 'east=3 (home), west=3'. */
export function describeScheme(scheme: Scheme): string {
  return scheme
    .map(({ datacenter, factor, isHome }) => `${datacenter}=${factor}${isHome ? ' (home)' : ''}`)
    .join(', ')
}

/**
 * Reads numbers by datacenter, such as 'east=3,west=3'.
 * @returns the names and numbers in the order of the text.
 * @throws RangeError for any other text, and for a name that occurs twice.
 */
export function parseFactorList(text: string): [datacenter: string, factor: number][] {
  const names = new Set<string>()
  return text.split(',').map((part) => {
    const match = /^([^=]+)=\s*(\d{1,3})$/.exec(part.trim())
    if (match === null) {
      throw new RangeError(`${JSON.stringify(text)} is not a list like east=3,west=3`)
    }
    const name = match[1]!.trim()
    if (names.has(name)) throw new RangeError(`${JSON.stringify(text)} names ${name} twice`)
    names.add(name)
    return [name, Number(match[2])]
  })
}

/** Like {@link parseFactorList}, as an object. */
export function parseFactors(text: string): DatacenterFactors {
  return Object.fromEntries(parseFactorList(text))
}

export function isScheme(value: unknown): value is Scheme {
  if (!Array.isArray(value)) return false
  const isValid = (part: Partial<DatacenterReplicas> | null, at: number): boolean =>
    typeof part?.datacenter === 'string' &&
    typeof part.isHome === 'boolean' &&
    Number.isInteger(part.factor) &&
    part.factor! >= 1 &&
    part.factor! <= FACTOR_MAX &&
    (at === 0 || value[at - 1].datacenter < part.datacenter)
  return value.every(isValid) && homeFactor(value) > 0
}

/** Whether a datacenter belongs to the home. Without a scheme, all do. */
export function isHomeIn(scheme: Scheme | undefined, datacenter: string | undefined): boolean {
  return scheme?.some((each) => each.datacenter === datacenter && each.isHome) ?? true
}
