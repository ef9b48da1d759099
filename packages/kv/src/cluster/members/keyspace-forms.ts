import {
  type ClusterMap,
  CONSISTENCY_LEVELS,
  DEFAULT_KEYSPACE,
  EXPIRY_MS_MAX,
  hasHashTags,
  homeOf,
  invalid,
  isObject,
  type Keyspace,
  type KeyspaceEdit,
  type KeyspaceInfo,
  keyspaceNumber,
  ROW_HOLDERS_MAX,
} from '@cassiopeia/protocol'

/** Converts keyspaces between their form in the cluster map and their form in calls. Pure. */

/** A keyspace's name. Its length limit is Cassandra's. It cannot be mistaken for a number. */
const NAME = /^[A-Za-z][\w-]{0,47}$/

interface Field {
  readonly isValid: (value: unknown) => boolean
  /** Describes the valid values, for the error. */
  readonly is: string
}

const SWITCH: Field = { isValid: (value) => typeof value === 'boolean', is: 'true or false' }
const NEW_NAME: Field = {
  isValid: (value) => typeof value === 'string' && NAME.test(value),
  is: "1 to 48 letters, digits, '_' and '-', and begin with a letter",
}
/** Accepts nearly any text, so that an unknown name gets the error that lists the keyspaces. */
const KNOWN_NAME: Field = {
  isValid: (value) => typeof value === 'string' && value.length <= 256,
  is: "a keyspace's name",
}

const SETTINGS: Readonly<Record<string, Field>> = {
  replicationFactor: {
    isValid: (value) => isWhole(value, 1, ROW_HOLDERS_MAX),
    is: `a whole number from 1 to ${ROW_HOLDERS_MAX}`,
  },
  factors: {
    isValid: (value) =>
      isObject(value) && Object.values(value).every((each) => isWhole(each, 0, ROW_HOLDERS_MAX)),
    is: `a whole number from 0 to ${ROW_HOLDERS_MAX} for each datacenter`,
  },
  home: {
    isValid: (value) =>
      Array.isArray(value) && value.length > 0 && value.every((each) => typeof each === 'string'),
    is: 'a list of datacenters',
  },
  level: {
    isValid: (value) => value === null || CONSISTENCY_LEVELS.includes(value as 'ONE'),
    is: `one of ${CONSISTENCY_LEVELS.join(', ')}, or null`,
  },
  ttlMs: {
    isValid: (value) => value === null || isWhole(value, 1, EXPIRY_MS_MAX),
    is: 'a whole number of milliseconds from 1 on, or null',
  },
  quotaBytes: {
    isValid: (value) => value === null || isWhole(value, 1, Number.MAX_SAFE_INTEGER),
    is: 'a whole number of bytes from 1 on, or null',
  },
}

const FIELDS: Readonly<Record<KeyspaceEdit['action'], Readonly<Record<string, Field>>>> = {
  create: { name: NEW_NAME, ...SETTINGS, hashTags: SWITCH },
  change: { name: KNOWN_NAME, ...SETTINGS },
  drop: { name: KNOWN_NAME, purge: SWITCH },
  undrop: { name: KNOWN_NAME, as: NEW_NAME },
  purge: { name: KNOWN_NAME },
}

/** Checks a client's edit. @throws CassioError CASSIO_INVALID, which names all mistakes. */
export function parseKeyspaceEdit(params: unknown): KeyspaceEdit {
  const { action, ...rest } = (isObject(params) ? params : {}) as Record<string, unknown>
  if (typeof action !== 'string' || !Object.hasOwn(FIELDS, action)) {
    throw invalid(`the action must be one of list, ${Object.keys(FIELDS).join(', ')}`)
  }
  const fields = FIELDS[action as KeyspaceEdit['action']]
  const given = Object.entries({ ...rest, name: rest.name ?? null }).filter(
    ([, value]) => value !== undefined,
  )
  const mistakes = given.flatMap(([name, value]) => {
    if (Object.hasOwn(fields, name)) {
      return fields[name]!.isValid(value) ? [] : [`${name} must be ${fields[name]!.is}`]
    }
    if (name === 'hashTags') return ['hash tags can only be chosen when a keyspace is created']
    return [`${action} takes ${Object.keys(fields).join(', ')}, but no ${name.slice(0, 64)}`]
  })
  if (rest.replicationFactor !== undefined && rest.factors !== undefined) {
    mistakes.push('give replicationFactor or factors, not both')
  }
  if (mistakes.length > 0) throw invalid(mistakes.slice(0, 8).join('; '))
  return { action, ...Object.fromEntries(given) } as KeyspaceEdit
}

/** Describes all keyspaces of a map in order of their numbers, the default keyspace first. */
export function describeKeyspaces(map: ClusterMap): KeyspaceInfo[] {
  const moving: number[] = []
  for (const partition of map.rows.keys()) {
    const number = partition >>> map.partitionBits
    moving[number] = (moving[number] ?? 0) + 1
  }
  const { replicationFactor, scheme, keyspaces = [] } = map
  const first = { name: DEFAULT_KEYSPACE, id: 0, replicationFactor, ...(scheme && { scheme }) }
  return [first, ...keyspaces].map((each) => describe(each, moving[keyspaceNumber(each.id)] ?? 0))
}

function describe(keyspace: Keyspace, movingPartitions: number): KeyspaceInfo {
  const { name, id, replicationFactor, scheme, level, ttlMs, quotaBytes, isDropped } = keyspace
  const factors = scheme?.map(({ datacenter, factor }) => [datacenter, factor])
  const lost = keyspace.lostReplicas?.map(({ datacenter, factor }) => [datacenter, factor])
  return {
    name,
    id,
    number: keyspaceNumber(id),
    replicationFactor,
    factors: factors ? Object.fromEntries(factors) : null,
    ...(lost && { lostFactors: Object.fromEntries(lost) }),
    home: scheme ? homeOf(scheme) : null,
    level: level ?? null,
    ttlMs: ttlMs ?? null,
    quotaBytes: quotaBytes ?? null,
    hashTags: hasHashTags(id),
    isDropped: isDropped === true,
    movingPartitions,
  }
}

function isWhole(value: unknown, min: number, max: number): boolean {
  return Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max
}
