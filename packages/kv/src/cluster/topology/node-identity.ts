import { type Disk, isDiskFull, type Random } from '@cassiopeia/env'
import { CassioError, type ClusterMap, decodeClusterMap, pack, unpack } from '@cassiopeia/protocol'
import { readRecord, removeIfThere, writeRecord } from '@cassiopeia/storage'
import { DiskMark } from './disk-mark'

/** Identifies a node for as long as its data directory exists. */
export interface NodeIdentity {
  readonly nodeId: string
  /** Counts the node's starts: each start has a higher generation. */
  readonly generation: number
  readonly diskMark: DiskMark
}

/** The settings with which a node was founded. It refuses to start with different ones. */
export interface FoundingSettings {
  /** A lane has the address of its machine here. */
  readonly address: string
  readonly members: readonly string[]
  readonly replicationFactor: number
  readonly partitionBits: number
}

/** The datacenter, rack and lane that a node was started with, if they were given. */
export interface GivenPlace {
  readonly datacenter?: string | undefined
  readonly rack?: string | undefined
  readonly lane?: number | undefined
}

export interface IdentityRecord extends Omit<NodeIdentity, 'diskMark'>, FoundingSettings {
  /** See `leastMarkGeneration`. Earlier releases drop this field when they start. */
  readonly marksFrom?: number
}

/**
 * Watermarks count if this generation or a later one has stored them. So they outlast a start that
 * ends before it has stored its own.
 */
export function leastMarkGeneration({ generation, marksFrom }: IdentityRecord): number {
  return marksFrom ?? generation
}

export function identityPath(dataDirectory: string): string {
  return `${dataDirectory}/identity`
}

export function clusterMapPath(dataDirectory: string): string {
  return `${dataDirectory}/cluster-map`
}

/**
 * The format version of `identity` during a self-repair. Releases up to 0.5.0 refuse it. They know
 * nothing of the record `losses`, and would vote with what the node has lost.
 */
const REPAIRING_VERSION = 2

export function writeIdentity(
  disk: Disk,
  dataDirectory: string,
  record: IdentityRecord,
  isRepairing: boolean,
): Promise<void> {
  const options = isRepairing ? { version: REPAIRING_VERSION } : {}
  return writeRecord(disk, identityPath(dataDirectory), pack(record), options)
}

/** @returns undefined if the directory is empty. */
export async function readIdentity(
  disk: Disk,
  dataDirectory: string,
): Promise<IdentityRecord | undefined> {
  const bytes = await readRecord(disk, identityPath(dataDirectory), REPAIRING_VERSION)
  return bytes === undefined ? undefined : (unpack(bytes) as IdentityRecord)
}

/**
 * Reads the node's identity and begins a new generation. In an empty directory it creates a new
 * identity. `commit` makes it durable; call it once the directory is locked.
 *
 * @throws CassioError CASSIO_FOUNDING_MISMATCH when the data was founded with other settings. The
 * message lists them.
 */
export async function openIdentity(
  dataDirectory: string,
  founding: FoundingSettings,
  ports: { disk: Disk; random: Random },
  place: GivenPlace = {},
  checked?: { readonly diskMark: DiskMark; readonly generationMin: number },
): Promise<
  NodeIdentity & { commit(isRepairing?: boolean, keepsWatermarks?: boolean): Promise<void> }
> {
  const { disk, random } = ports
  const known = await readIdentity(disk, dataDirectory)
  const mapBytes = await readRecord(disk, clusterMapPath(dataDirectory))
  const map = mapBytes === undefined ? undefined : decodeClusterMap(mapBytes)
  if (known !== undefined) refuseOtherFounding(known, founding, map, dataDirectory)
  if (known !== undefined && map !== undefined) refuseOtherPlace(map, known.nodeId, place)
  const generations = known === undefined ? [] : await readGenerationFiles(disk, dataDirectory)
  const diskMark =
    checked?.diskMark ?? (await DiskMark.open(`${dataDirectory}/mark`, disk, known?.nodeId))
  const identity = {
    nodeId: known?.nodeId ?? newNodeId(random),
    generation: Math.max(known?.generation ?? 0, checked?.generationMin ?? 0, ...generations) + 1,
  }
  diskMark.nodeId = identity.nodeId
  const commit = async (isRepairing = false, keepsWatermarks = false): Promise<void> => {
    const marks = keepsWatermarks && known && { marksFrom: leastMarkGeneration(known) }
    const record: IdentityRecord = { ...founding, ...identity, ...marks }
    try {
      await writeIdentity(disk, dataDirectory, record, isRepairing)
    } catch (error) {
      if (!isDiskFull(error) || known === undefined) throw error
      await (await disk.open(generationPath(dataDirectory, identity.generation), 'create')).close()
      await disk.syncDirectory(dataDirectory)
      return
    }
    for (const generation of generations)
      await removeIfThere(disk, generationPath(dataDirectory, generation))
  }
  return { ...identity, diskMark, commit }
}

const GENERATION_FILE = /^identity\.generation-(\d{1,15})$/

/**
 * On a full disk, the generation is stored in the name of an empty file, which usually still fits.
 * The node must be able to start and serve reads even then, but it must never reuse a generation.
 */
function generationPath(dataDirectory: string, generation: number): string {
  return `${dataDirectory}/identity.generation-${generation}`
}

async function readGenerationFiles(disk: Disk, dataDirectory: string): Promise<number[]> {
  const names = await disk.list(dataDirectory)
  return names.flatMap((name) => GENERATION_FILE.exec(name)?.[1] ?? []).map(Number)
}

/**
 * Refuses changed founding settings. Once there is a cluster map, only the map determines the
 * members, their addresses, and the number of replicas.
 */
function refuseOtherFounding(
  known: FoundingSettings,
  given: FoundingSettings,
  map: ClusterMap | undefined,
  dataDirectory: string,
): void {
  const differences: string[] = []
  const compare = (what: string, was: string | number, is: string | number): void => {
    if (was !== is) differences.push(`${what} was ${was}, now given ${is}`)
  }
  // A node without a map may always join, even if it has tried to found a cluster before: that is
  // what a founder with an empty disk is told to do. Only the layout of its data is fixed.
  const isJoining = map === undefined && given.members.length === 0
  if (map === undefined && !isJoining) {
    compare('the member list', known.members.join(','), given.members.join(','))
    compare("this node's address", known.address, given.address)
  }
  // Skip a factor that may just be the default: the number of founders, up to three.
  const isByDefault = map !== undefined && given.replicationFactor === given.members.length
  if (!isByDefault && !isJoining && map?.replicationFactor !== given.replicationFactor) {
    compare('the replication factor', known.replicationFactor, given.replicationFactor)
  }
  compare('partition bits', known.partitionBits, given.partitionBits)
  if (differences.length === 0) return
  throw new CassioError(
    'CASSIO_FOUNDING_MISMATCH',
    `the data in ${dataDirectory} was founded with other settings: ${differences.join('; ')}`,
  )
}

/**
 * Refuses a changed datacenter or rack once replicas are set by datacenter. The node may have been
 * moved, or have the wrong disk, so its replicas would not be where quorums assume them to be.
 */
function refuseOtherPlace(map: ClusterMap, nodeId: string, given: GivenPlace): void {
  const own = map.members.find(({ id }) => id === nodeId)
  if (own !== undefined && (own.lane ?? 0) !== (given.lane ?? 0)) {
    const message = `this data belongs to lane ${own.lane ?? 0}, not to lane ${given.lane ?? 0}`
    const advice = "Give --data the machine's directory, and keep each lane in its folder lanes/N."
    throw new CassioError('CASSIO_FOUNDING_MISMATCH', message, { advice })
  }
  if (map.scheme === undefined || own === undefined) return
  const { datacenter = own.datacenter, rack = own.rack } = given
  if (datacenter === own.datacenter && rack === own.rack) return
  throw new CassioError(
    'CASSIO_FOUNDING_MISMATCH',
    `this node is in ${own.datacenter}/${own.rack}, but was started with ${datacenter}/${rack}`,
    {
      advice:
        `Start it with --datacenter ${own.datacenter} --rack ${own.rack}. To move it, drain it ` +
        'after that start, and let it join with an empty directory.',
    },
  )
}

/** A random UUID, version 4. @see RFC 9562, section 5.4 */
function newNodeId(random: Random): string {
  const bytes = random.bytes(16)
  bytes[6] = (bytes[6]! & 0x0f) | 0x40
  bytes[8] = (bytes[8]! & 0x3f) | 0x80
  const hex = bytes.toString('hex')
  const parts = [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20)]
  return [...parts, hex.slice(20)].join('-')
}

/** The facts about a node that its data directory holds, whether or not the node is running. */
export interface FoundedNode extends FoundingSettings {
  readonly nodeId: string
  /** The ids of all members by address; undefined if the directory has no cluster map yet. */
  readonly memberIds: ReadonlyMap<string, string> | undefined
  readonly map: ClusterMap | undefined
}

/**
 * @returns undefined if no node has ever started in `dataDirectory`.
 * @throws CassioError CASSIO_CORRUPT, system errors.
 */
export async function readFoundedNode(
  dataDirectory: string,
  disk: Disk,
): Promise<FoundedNode | undefined> {
  const identity = await readIdentity(disk, dataDirectory)
  if (identity === undefined) return undefined
  const { nodeId, address, members, replicationFactor, partitionBits } = identity
  const bytes = await readRecord(disk, clusterMapPath(dataDirectory))
  const map = bytes === undefined ? undefined : decodeClusterMap(bytes)
  return {
    nodeId,
    address,
    members,
    replicationFactor,
    partitionBits,
    map,
    memberIds: map && new Map(map.members.map((member) => [member.address, member.id])),
  }
}
