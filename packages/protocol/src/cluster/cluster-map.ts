import { type ClusterAccess, parseStoredAccess, storedAccess } from '../access/cluster-access'
import { pack, unpack } from '../values/message-pack'
import { parseAddress } from './address'
import { type ClusterBackups, isClusterBackups } from './cluster-backups'
import { type FilesSetting, isFilesSetting } from './cluster-files'
import { type CqlSchemaField, parseCqlSchemaField } from './cql-schema-field'
import { isFeatureLevel } from './feature-level'
import { type FreedName, isFreedName } from './freed-name'
import { isKeyspaceList, type Keyspace, partitionCountOf } from './keyspace'
import { type Labels, labelsViolation } from './labels'
import { hasValidLane } from './machines'
import { MOVE_STAGES, packRows, type ReplicaRow, SCHEME_CODE_MIN, SchemeList } from './replica-rows'
import { homeFactor, isScheme, type Scheme } from './scheme'

/** A node as the cluster map describes it. */
export interface ClusterMember {
  /** The node's UUID. */
  readonly id: string
  /** The address at which others connect to the node, HOST:PORT. */
  readonly address: string
  /** The name of its rack. Replicas use different racks if possible. */
  readonly rack: string
  /** The name of its datacenter. */
  readonly datacenter: string
  /** The member's share of the data relative to the others, a whole number of at least 1. */
  readonly weight: number
  /** The labels with which it was last started. Absent if there are none. */
  readonly labels?: Labels
  /** Always 'normal'. `phase` says whether the member joins or leaves. */
  readonly state: 'normal'
  /**
   * 'joined': it has no share of the data yet. 'draining': it gives its share away and then leaves.
   * Absent: it has its share.
   */
  readonly phase?: MemberPhase
  /** The id of its machine, which is that of the machine's first member. Absent: its own id. */
  readonly machine?: string
  /** Its number on the machine, from 0. Absent if it runs without a supervisor. */
  readonly lane?: number
  /** The number of lanes that its machine was last told to use. Absent: 1. */
  readonly cores?: number
  /** Set on lane 0 of a founding machine, until the leader has given the other lanes their shares. */
  readonly awaitsLanes?: boolean
  /** Set while it has no share, and runs with the option `add`. */
  readonly asksShare?: boolean
  /** Set if only an operator may give it a share, because of an earlier drain or cancel. */
  readonly isHeld?: boolean
}

/** A member has no share of the data yet ('joined'), or is giving it away ('draining'). */
export type MemberPhase = 'joined' | 'draining'

/** A former member. Its id can never be used again. */
export interface RemovedMember {
  /** The node's UUID. */
  readonly id: string
  /** Its last address, HOST:PORT. */
  readonly address: string
  /** The first epoch in which it was no longer a member. */
  readonly epoch: number
  /** Its datacenter. Absent if it was removed below feature level 5. */
  readonly datacenter?: string
  /** The id of its machine. Absent: its own id. */
  readonly machine?: string
  /** Its number on the machine. Absent if it ran without a supervisor. */
  readonly lane?: number
  /** Set if it was drained, or was held itself. The next node at its address is then held. */
  readonly isHeld?: boolean
}

/** Which members of one datacenter should hold which partition. */
export interface DatacenterTable {
  /** The datacenter's name. */
  readonly datacenter: string
  /** The encoded placement table. */
  readonly placement: Buffer
}

/**
 * Where the data should be. A change of members sets a new target; cancelling it restores the
 * previous target.
 */
export interface TargetPlacement {
  /** The members, sorted by id. */
  readonly members: readonly ClusterMember[]
  /** How many replicas each key should have. */
  readonly replicationFactor: number
  /** The encoded placement table. */
  readonly placement: Buffer
  /** Keyspace 0's replication factor by datacenter. Absent if datacenters are not told apart. */
  readonly scheme?: Scheme
  /** With `scheme`: each datacenter's table. `placement` is then the first home datacenter's. */
  readonly tables?: readonly DatacenterTable[]
  /** The keyspaces besides keyspace 0, sorted by number. */
  readonly keyspaces?: readonly Keyspace[]
}

/**
 * Which nodes hold which partition, in one epoch. Immutable: each change makes a new map with the
 * next epoch.
 */
export interface ClusterMap {
  /** The id that the cluster got when it was founded. */
  readonly clusterId: string
  /** The number of this map. It rises with each change. */
  readonly epoch: number
  /** The present members, sorted by id. */
  readonly members: readonly ClusterMember[]
  /** Keyspace 0's replication factor. With `scheme`, it counts only the home datacenters. */
  readonly replicationFactor: number
  /** The number of partitions is 2 to this power. */
  readonly partitionBits: number
  /**
   * The encoded placement table (`docs/internals/placement.md`), which says where replicas should
   * be.
   */
  readonly placement: Buffer
  /**
   * Keyspace 0's replication factor by datacenter, and the home datacenters, which decide on
   * QUORUM. Absent while all nodes count as one datacenter.
   */
  readonly scheme?: Scheme
  /** With `scheme`: each datacenter's table. `placement` is then the first home datacenter's. */
  readonly tables?: readonly DatacenterTable[]
  /** The keyspaces besides keyspace 0, sorted by number. */
  readonly keyspaces?: readonly Keyspace[]
  /** The names of dropped keyspaces that are not in use again. Absent in the maps of clients. */
  readonly freedNames?: readonly FreedName[]
  /** How many keyspaces have ever been created. */
  readonly keyspacesCreated?: number
  /**
   * The ids of all present and former members. A node's index in this list is its **seat**, which
   * never changes.
   */
  readonly seats: readonly string[]
  /** The ids of the members that vote on map changes; empty if unchanged since founding. */
  readonly voters: readonly string[]
  /** The former members. */
  readonly removed: readonly RemovedMember[]
  /** The actual replicas (the row) of each partition that differs from the placement table. */
  readonly rows: ReadonlyMap<number, ReplicaRow>
  /**
   * Each partition's version: the epoch in which its replicas last changed. The array has one block
   * of partitions for each keyspace number, up to the highest in use.
   */
  readonly versions: Uint32Array
  /** The last epoch that changed a replication factor or scheme. Needs feature level 2. */
  readonly factorEpoch?: number
  /**
   * Identifies the last change by which the cluster may have lost acknowledged writes. Maps below
   * feature level 10 record no losses, so the rise to that level counts as such a change.
   */
  readonly lossMark?: string
  /** The target from before the current change of members. Absent once all data has moved. */
  readonly before?: TargetPlacement
  /** The users and the TLS mode. Absent until the first user is added, or TLS is required. */
  readonly access?: ClusterAccess
  /** Where the content of large files lies. Absent until it is set, and in the maps of clients. */
  readonly files?: FilesSetting
  /** The state of backups and restores. Absent before the first one, and in the maps of clients. */
  readonly backups?: ClusterBackups
  /** The tables and user types of CQL. Absent until CQL is used, and in the maps of clients. */
  readonly cqlSchema?: CqlSchemaField
  /** How long a node is dead before it is removed. Absent for never, and in the maps of clients. */
  readonly removeDeadAfterMs?: number
  /** The feature level, which every member supports. It never falls. Absent while it is 0. */
  readonly featureLevel?: number
}

/** A change of the cluster map. It replaces the fields that it contains. */
export interface MapChange {
  /** The epoch of the map that the change was made for. It has no effect on any other map. */
  readonly epoch: number
  readonly members?: readonly ClusterMember[]
  readonly replicationFactor?: number
  readonly placement?: Buffer
  readonly scheme?: Scheme
  readonly tables?: readonly DatacenterTable[]
  readonly keyspaces?: readonly Keyspace[]
  readonly keyspacesCreated?: number
  readonly voters?: readonly string[]
  /** The target that is restored if the change of members is cancelled. Null removes the field. */
  readonly before?: TargetPlacement | null
  readonly access?: ClusterAccess
  readonly files?: FilesSetting
  readonly backups?: ClusterBackups
  readonly cqlSchema?: CqlSchemaField
  /** 0 removes the field. */
  readonly removeDeadAfterMs?: number
  /** Set if the change may lose acknowledged writes. The map then gets a new `lossMark`. */
  readonly isLoss?: boolean
  /** Has no effect if the map already has a higher feature level. */
  readonly featureLevel?: number
  /** New replicas of partitions. Each of these partitions gets a new version. */
  readonly rows?: readonly (readonly [partition: number, row: ReplicaRow])[]
}

/** The initial content of a map. Everything else follows from it. */
export type FoundingMap = Pick<
  ClusterMap,
  | 'clusterId'
  | 'epoch'
  | 'members'
  | 'replicationFactor'
  | 'partitionBits'
  | 'placement'
  | 'scheme'
  | 'tables'
  | 'keyspaces'
  | 'featureLevel'
>

/** The complete map of a cluster that has not changed since it was founded. */
export function unchangedMap(founding: FoundingMap): ClusterMap {
  return {
    ...founding,
    seats: founding.members.map(({ id }) => id),
    voters: [],
    removed: [],
    rows: new Map(),
    versions: new Uint32Array(partitionCountOf(founding)).fill(founding.epoch),
  }
}

/** Encodes the map in the oldest format, 1, which contains only what clients need. */
export function encodeMapForClients(map: ClusterMap): Buffer {
  const { clusterId, epoch, members, replicationFactor, partitionBits, placement } = map
  const level = map.featureLevel === undefined ? {} : { featureLevel: map.featureLevel }
  // A former member asks as a client whether it may delete its data.
  const later = { ...level, ...(map.lossMark !== undefined && { lossMark: map.lossMark }) }
  return pack({ clusterId, epoch, members, replicationFactor, partitionBits, placement, ...later })
}

/**
 * Encodes in the lowest format that can hold the map: 4 if it has a feature level, 3 if it has
 * `access`, 2 if it has changed since the cluster was founded, else 1. An earlier release would
 * silently ignore a new field, but it refuses a new format. From format 4 on, a new field needs
 * only a new feature level.
 * @see docs/internals/formats/cluster-map.md
 */
export function encodeClusterMap(map: ClusterMap): Buffer {
  if (map.epoch === 1 && map.featureLevel === undefined) return encodeMapForClients(map)
  const { versions, rows, access, ...rest } = map
  const blockSize = Math.min(versions.length, 2 ** map.partitionBits)
  const bytes = Buffer.allocUnsafe(blockSize * 4)
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  for (let partition = 0; partition < blockSize; partition += 1) {
    view.setUint32(partition * 4, versions[partition]!)
  }
  const format = map.featureLevel !== undefined ? 4 : access !== undefined ? 3 : 2
  const later = {
    format,
    ...(access && { access: storedAccess(access) }),
    ...(versions.length > blockSize && { versionRuns: runsOf(versions.subarray(blockSize)) }),
  }
  // `packRows` is faster than `pack`. So pack an empty array as the last field, which takes one
  // byte, and replace that byte by the rows.
  const list = new SchemeList()
  const packed = packRows(rows, list)
  const start = pack({ ...rest, ...later, ...schemesOf(list), versions: bytes, rows: [] })
  return Buffer.concat([start.subarray(0, -1), packed])
}

export function encodeMapChange(change: MapChange): Buffer {
  const { rows, access } = change
  const list = new SchemeList()
  return pack({
    ...change,
    ...(rows && { rows: encodeRows(rows, list) }),
    ...schemesOf(list),
    ...(access && { access: storedAccess(access) }),
  })
}

/** @throws RangeError, which names the first invalid field. */
export function decodeClusterMap(bytes: Buffer): ClusterMap {
  const map = unpack(bytes, LIMITS) as Fields<ClusterMap> | null
  if (typeof map !== 'object' || map === null) throw invalidField('the whole value')
  if (typeof map.clusterId !== 'string' || map.clusterId === '') throw invalidField('clusterId')
  if (!isIntegerIn(map.epoch, 1, EPOCH_MAX)) throw invalidField('epoch')
  if (!isIntegerIn(map.partitionBits, 10, 20)) throw invalidField('partitionBits')
  const { clusterId, epoch, partitionBits } = map as FoundingMap
  const { format, featureLevel } = map
  // Format 1 (no `format` field) has a feature level only when it was encoded for clients.
  const hasLevel = format === 4 || (format === undefined && featureLevel !== undefined)
  const level = hasLevel ? { featureLevel: parseLevel(featureLevel) } : {}
  const founding = { clusterId, epoch, partitionBits, ...parseTarget(map), ...level }
  if (format === undefined) return { ...unchangedMap(founding), ...parseLossMark(map) }
  if (format !== 2 && format !== 3 && format !== 4) throw laterFormat(format)
  const hasAccess = format === 3 || (format === 4 && map.access !== undefined)
  if (!isStringArray(map.seats)) throw invalidField('seats')
  if (!isStringArray(map.voters)) throw invalidField('voters')
  if (!Array.isArray(map.removed) || !map.removed.every(isRemoved)) throw invalidField('removed')
  return {
    ...founding,
    seats: map.seats,
    voters: map.voters,
    removed: map.removed,
    rows: new Map(parseRows(map, partitionCountOf(founding), map.seats.length)),
    versions: parseVersions(map, 2 ** partitionBits, partitionCountOf(founding)),
    ...parseCreated(map),
    ...parseFreedNames(map),
    ...parseFactorEpoch(map),
    ...parseLossMark(map),
    ...(map.before === undefined
      ? {}
      : { before: parseTarget(map.before as Fields<TargetPlacement>) }),
    ...(hasAccess ? { access: parseAccess(map.access) } : {}),
    ...parseBackups(map),
    ...parseFiles(map),
    ...parseCqlSchema(map),
    ...parseRemoveDeadAfter(map),
  }
}

/**
 * @param map The map that the change applies to.
 * @throws RangeError as `decodeClusterMap` does.
 */
export function decodeMapChange(bytes: Buffer, map: ClusterMap): MapChange {
  const change = unpack(bytes, LIMITS) as Fields<MapChange> | null
  if (!isIntegerIn(change?.epoch, 1, EPOCH_MAX)) throw invalidField('epoch')
  const { epoch, members, replicationFactor, placement, voters, before, rows, access } = change!
  const { featureLevel, scheme, tables, keyspaces } = change!
  const { members: known, replicationFactor: factor, placement: table } = map
  const target = parseTarget({
    members: members ?? known,
    replicationFactor: replicationFactor ?? factor,
    placement: placement ?? table,
    scheme,
    tables,
    keyspaces: keyspaces ?? map.keyspaces,
  })
  const partitions = partitionCountOf({ ...target, partitionBits: map.partitionBits })
  if (voters !== undefined && !isStringArray(voters)) throw invalidField('voters')
  // The change may add members, and with them seats.
  const seats = map.seats.length + target.members.length
  return {
    epoch: epoch as number,
    ...(members === undefined ? {} : { members: target.members }),
    ...(replicationFactor === undefined ? {} : { replicationFactor: target.replicationFactor }),
    ...(placement === undefined ? {} : { placement: target.placement }),
    ...(scheme === undefined ? {} : { scheme: target.scheme! }),
    ...(tables === undefined ? {} : { tables: target.tables! }),
    ...(keyspaces === undefined ? {} : { keyspaces: target.keyspaces ?? [] }),
    ...parseCreated(change!),
    ...(voters === undefined ? {} : { voters }),
    ...(before === undefined
      ? {}
      : { before: before === null ? null : parseTarget(before as Fields<TargetPlacement>) }),
    ...(rows === undefined ? {} : { rows: parseRows(change!, partitions, seats) }),
    ...(access === undefined ? {} : { access: parseAccess(access) }),
    ...parseBackups(change!),
    ...parseFiles(change!),
    ...parseCqlSchema(change!),
    ...parseRemoveDeadAfter(change!),
    ...(change!.isLoss === true && { isLoss: true }),
    ...(featureLevel === undefined ? {} : { featureLevel: parseLevel(featureLevel) }),
  }
}

type Fields<T> = { readonly [Name in keyof T]?: unknown } & {
  readonly format?: unknown
  readonly schemes?: unknown
  readonly versionRuns?: unknown
}

const EPOCH_MAX = 2 ** 32 - 1
/** The largest map has 2^20 rows, and a row has about 16 elements. */
const LIMITS = Object.freeze({ elementsMax: 2 ** 25 })

/**
 * A row is [partition, factor, holders]. A move adds a fourth element: [stage, joiner, leaver,
 * factor]. If the row has a scheme, the scheme's code in `list` takes the place of the factor.
 */
function encodeRows(rows: readonly (readonly [number, ReplicaRow])[], list: SchemeList): unknown[] {
  return rows.map(([partition, given]) => {
    const { holders, move } = given
    const row = [partition, list.codeOf(given), holders]
    if (move === undefined) return row
    return [...row, [MOVE_STAGES.indexOf(move.stage), move.joiner, move.leaver, list.codeOf(move)]]
  })
}

function schemesOf({ schemes }: SchemeList): { readonly schemes?: readonly Scheme[] } {
  return schemes.length === 0 ? {} : { schemes }
}

function parseRows(
  { rows, schemes = [] }: Fields<MapChange>,
  partitions: number,
  seats: number,
): [number, ReplicaRow][] {
  if (!Array.isArray(rows)) throw invalidField('rows')
  if (!Array.isArray(schemes) || !schemes.every(isScheme)) throw invalidField('schemes')
  const isCode = (code: unknown) => isIntegerIn(code, 1, SCHEME_CODE_MIN + schemes.length - 1)
  const decode = (code: number): Pick<ReplicaRow, 'factor' | 'scheme'> => {
    if (code < SCHEME_CODE_MIN) return { factor: code }
    const scheme = schemes[code - SCHEME_CODE_MIN]!
    return { factor: homeFactor(scheme), scheme }
  }
  const isSeat = (seat: unknown) => isIntegerIn(seat, 0, seats - 1)
  return rows.map((row: unknown) => {
    const [partition, factor, holders, move] = Array.isArray(row) ? row : []
    const isValid =
      isIntegerIn(partition, 0, partitions - 1) &&
      isCode(factor) &&
      Array.isArray(holders) &&
      holders.length > 0 &&
      holders.every(isSeat) &&
      new Set(holders).size === holders.length
    if (!isValid) throw invalidField('a row')
    if (move === undefined) return [partition, { holders, ...decode(factor) }]
    const [stage, joiner, leaver, next] = Array.isArray(move) ? move : []
    const isMove =
      isIntegerIn(stage, 0, 1) &&
      (joiner === -1 || (isSeat(joiner) && !holders.includes(joiner))) &&
      (leaver === -1 || holders.includes(leaver)) &&
      isCode(next)
    if (!isMove) throw invalidField('the move of a row')
    return [
      partition,
      {
        holders,
        ...decode(factor),
        move: { stage: MOVE_STAGES[stage as 0 | 1], joiner, leaver, ...decode(next) },
      },
    ]
  })
}

function parseAccess(stored: unknown): ClusterAccess {
  const access = parseStoredAccess(stored)
  if (access === undefined) throw invalidField('access')
  return access
}

function parseFiles({ files }: Fields<MapChange>): Pick<ClusterMap, 'files'> {
  if (files === undefined) return {}
  if (!isFilesSetting(files)) throw invalidField('files')
  return { files }
}

function parseBackups({ backups }: Fields<MapChange>): Pick<ClusterMap, 'backups'> {
  if (backups === undefined) return {}
  if (!isClusterBackups(backups)) throw invalidField('backups')
  return { backups }
}

function parseCqlSchema(fields: Fields<MapChange>): Pick<ClusterMap, 'cqlSchema'> {
  if (fields.cqlSchema === undefined) return {}
  const cqlSchema = parseCqlSchemaField(fields.cqlSchema)
  if (cqlSchema === undefined) throw invalidField('cqlSchema')
  return { cqlSchema }
}

function parseRemoveDeadAfter(fields: Fields<MapChange>): Pick<ClusterMap, 'removeDeadAfterMs'> {
  const { removeDeadAfterMs: ms } = fields
  if (ms === undefined) return {}
  if (!isIntegerIn(ms, 0, Number.MAX_SAFE_INTEGER)) throw invalidField('removeDeadAfterMs')
  return { removeDeadAfterMs: ms as number }
}

function parseCreated({
  keyspacesCreated,
}: Fields<MapChange>): Pick<ClusterMap, 'keyspacesCreated'> {
  if (keyspacesCreated === undefined) return {}
  if (!isIntegerIn(keyspacesCreated, 0, EPOCH_MAX)) throw invalidField('keyspacesCreated')
  return { keyspacesCreated: keyspacesCreated as number }
}

function parseFreedNames({ freedNames }: Fields<ClusterMap>): Pick<ClusterMap, 'freedNames'> {
  if (freedNames === undefined) return {}
  if (!Array.isArray(freedNames) || !freedNames.every(isFreedName)) throw invalidField('freedNames')
  return { freedNames }
}

function parseFactorEpoch({ factorEpoch }: Fields<ClusterMap>): Pick<ClusterMap, 'factorEpoch'> {
  if (factorEpoch === undefined) return {}
  if (!isIntegerIn(factorEpoch, 1, EPOCH_MAX)) throw invalidField('factorEpoch')
  return { factorEpoch: factorEpoch as number }
}

function parseLossMark({ lossMark }: Fields<ClusterMap>): Pick<ClusterMap, 'lossMark'> {
  if (lossMark === undefined) return {}
  if (typeof lossMark !== 'string') throw invalidField('lossMark')
  return { lossMark }
}

function parseLevel(level: unknown): number {
  if (!isFeatureLevel(level) || level === 0) throw invalidField('featureLevel')
  return level
}

/**
 * Run-length encodes the versions of the partitions outside keyspace 0, as pairs of a count and a
 * version. Most keyspaces have one version for all their partitions.
 */
function runsOf(versions: Uint32Array): number[] {
  const runs: number[] = []
  // Long runs are passed in strides, which native code compares with the same ones shifted by one.
  const stride = 1_023
  const bytesAt = (at: number) =>
    Buffer.from(versions.buffer, versions.byteOffset + 4 * at, 4 * stride)
  const isEven = (at: number) =>
    versions[at + stride] === versions[at] && bytesAt(at).equals(bytesAt(at + 1))
  for (let from = 0, to = 0; from < versions.length; from = to) {
    const version = versions[from]!
    while (isEven(to)) to += stride
    while (to < versions.length && versions[to] === version) to += 1
    runs.push(to - from, version)
  }
  return runs
}

function parseVersions(
  { versions: bytes, versionRuns: runs = [] }: Fields<ClusterMap>,
  blockSize: number,
  partitions: number,
): Uint32Array {
  if (!(bytes instanceof Uint8Array) || bytes.length !== blockSize * 4 || !Array.isArray(runs))
    throw invalidField('versions')
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const versions = new Uint32Array(partitions)
  let end = 0
  for (; end < blockSize; end += 1) versions[end] = view.getUint32(end * 4)
  for (let at = 0; at < runs.length; at += 2) {
    const [count, version] = [runs[at], runs[at + 1]]
    const isValid = isIntegerIn(count, 1, partitions - end) && isIntegerIn(version, 1, EPOCH_MAX)
    if (!isValid) throw invalidField('versionRuns')
    versions.fill(version, end, end + count)
    end += count
  }
  if (end !== partitions) throw invalidField('versionRuns')
  return versions
}

function parseTarget(target: Fields<TargetPlacement> | null): TargetPlacement {
  if (typeof target !== 'object' || target === null) throw invalidField('a target')
  const { members, replicationFactor, placement, scheme, tables, keyspaces } = target
  if (!Array.isArray(members) || members.length === 0) throw invalidField('members')
  members.forEach(checkMember)
  if (!isIntegerIn(replicationFactor, 1, 255)) throw invalidField('replicationFactor')
  if (!(placement instanceof Uint8Array)) throw invalidField('placement')
  if (scheme !== undefined && !isScheme(scheme)) throw invalidField('scheme')
  if (keyspaces !== undefined && !isKeyspaceList(keyspaces)) throw invalidField('keyspaces')
  return {
    members,
    replicationFactor: replicationFactor as number,
    placement: Buffer.from(placement),
    ...(scheme === undefined ? {} : { scheme }),
    ...(tables === undefined ? {} : { tables: parseTables(tables) }),
    ...(keyspaces === undefined ? {} : { keyspaces }),
  }
}

function parseTables(tables: unknown): DatacenterTable[] {
  if (!Array.isArray(tables)) throw invalidField('tables')
  return tables.map((table: Fields<DatacenterTable> | null) => {
    const { datacenter, placement } = table ?? {}
    if (typeof datacenter !== 'string' || !(placement instanceof Uint8Array)) {
      throw invalidField('a table')
    }
    return { datacenter, placement: Buffer.from(placement) }
  })
}

function checkMember(member: ClusterMember): void {
  for (const field of ['id', 'address', 'rack', 'datacenter'] as const) {
    if (typeof member?.[field] !== 'string') {
      throw invalidField(`a member's ${field}`)
    }
  }
  parseAddress(member.address)
  if (!isIntegerIn(member.weight, 1, 64)) throw invalidField("a member's weight")
  if (member.labels !== undefined && labelsViolation(member.labels) !== undefined) {
    throw invalidField("a member's label")
  }
  if (member.state !== 'normal') throw invalidField("a member's state")
  const { phase } = member
  if (phase !== undefined && phase !== 'joined' && phase !== 'draining') {
    throw invalidField("a member's phase")
  }
  if (!hasValidLane(member)) throw invalidField("a member's machine, lane or cores")
}

function isRemoved(member: Partial<RemovedMember> | null): boolean {
  return (
    typeof member?.id === 'string' &&
    typeof member.address === 'string' &&
    isIntegerIn(member.epoch, 1, EPOCH_MAX)
  )
}

function isStringArray(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((each) => typeof each === 'string')
}

function isIntegerIn(value: unknown, min: number, max: number): boolean {
  return Number.isInteger(value) && (value as number) >= min && (value as number) <= max
}

function laterFormat(format: unknown): RangeError {
  return new RangeError(
    `the cluster map cannot be read: its format ${String(format)} belongs to a later version`,
  )
}

function invalidField(field: string): RangeError {
  return new RangeError(`the cluster map cannot be read: ${field} is wrong`)
}
