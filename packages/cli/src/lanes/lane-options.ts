/** Derives the options of a machine's lanes from the options that the user gave. */
import type { MemoryLimit } from '@cassiopeia/env'
import { LANE_COUNTS } from '@cassiopeia/protocol'
import { NODE_OPTION_TABLE, type NodeOptions, parseNodeOptions } from '@cassiopeia/server'
import { configError } from '../commands/secret'

const MIB = 2 ** 20
const SUPERVISOR_BYTES = 64 * MIB
/** `auto` gives each lane at least this much memory. With less, hardly any is left for caches. */
const AUTO_LANE_BYTES = 512 * MIB
/** An eighth of a total is for garbage, so a budget needs this multiple of its size. */
const WITH_GARBAGE = 8 / 7

/** The limits that hold for the machine. Those for connections and users hold for each lane. */
const DIVIDED = ['hintBytesMax', 'moveBytesPerSecondMax', 'remoteBytesPerSecondMax'] as const
/** Like `DIVIDED`, but their defaults follow the lane's total memory. */
const BUDGETS = ['memoryBytesMax', 'memtableBytes', 'operationBytesMax', 'answerBytesMax'] as const

/** The number of lanes for `--cores auto`. Pure. */
export function autoCores(
  { nodesOnMachine = 1, totalMemoryBytes }: Partial<NodeOptions>,
  processors: number,
  { bytes, source }: Pick<MemoryLimit, 'bytes' | 'source'>,
): number {
  const usableBytes = source === 'machine' ? (bytes * 3) / 4 : bytes
  const byMemory = (totalMemoryBytes || usableBytes / nodesOnMachine) / AUTO_LANE_BYTES
  const most = Math.min(processors / nodesOnMachine, byMemory)
  return LANE_COUNTS.findLast((count) => count <= most) ?? 1
}

/**
 * Divides a machine's limits among `count` lanes.
 *
 * @param advice For an error about too little memory.
 * @returns the options of lane 0, and those of each other lane.
 * @throws CassioError CASSIO_CONFIG if the ports or a given total of memory do not suffice.
 */
export function divideLimits(
  given: NodeOptions,
  count: number,
  advice = 'Raise --total-memory-bytes, or use fewer --cores.',
): [NodeOptions, NodeOptions] {
  const cores = LANE_COUNTS.find((each) => each >= count)!
  const whole = parseNodeOptions({ ...given, lane: { index: 0, cores } })
  const nodesOnMachine = clamp('nodesOnMachine', whole.nodesOnMachine * count)
  // All lanes flush to one disk. A given reserve is a threshold for that disk already.
  const { diskReserveBytes = whole.diskReserveBytes * count } = given
  const first = { ...given, nodesOnMachine, diskReserveBytes }
  for (const name of DIVIDED) first[name] = clamp(name, whole[name] / count)
  for (const name of BUDGETS) if (given[name]) first[name] = clamp(name, given[name] / count)
  const other = { ...first, sql: false, sqlBytesMax: undefined }

  const { source, totalBytes } = whole.memory
  const allBytes =
    source === 'machine'
      ? parseNodeOptions(other).totalMemoryBytes * count
      : totalBytes - SUPERVISOR_BYTES
  let problem = ''
  // Lane 0 has the machine's only SQL view. It keeps that budget, unless the lanes would not fit.
  for (const sqlBytes of [whole.sqlBytesMax, 0]) {
    // The other lanes get a share of it, which vector search borrows.
    const shareBytes = sqlBytes && clamp('sqlBytesMax', sqlBytes / count)
    const extraBytes = Math.ceil((sqlBytes - shareBytes) * WITH_GARBAGE)
    const bytes = Math.max(1, Math.floor((allBytes - extraBytes) / count))
    const sqlBytesMax = sqlBytes || given.sqlBytesMax
    const pair: [NodeOptions, NodeOptions] = [
      { ...first, totalMemoryBytes: bytes + extraBytes, sqlBytesMax },
      { ...other, totalMemoryBytes: bytes, sqlBytesMax: shareBytes || undefined },
    ]
    try {
      for (const options of pair) parseNodeOptions(options)
      return pair
    } catch (error) {
      problem = (error as Error).message
    }
  }
  // Without a given total, each lane only warns, as a single node does.
  if (source !== 'option') return [first, other]
  throw configError(
    `the memory is too small for ${count} lanes and their supervisor; for each lane, ${problem}`,
    advice,
  )
}

function clamp(name: keyof typeof NODE_OPTION_TABLE, value: number): number {
  const { min, max } = NODE_OPTION_TABLE[name] as { min: number; max: number }
  return Math.max(min, Math.min(max, Math.floor(value)))
}

/** Returns options with which a lane joins by `seed` or the user's seeds, and never founds. */
export function asJoining(options: NodeOptions, seed: string): NodeOptions {
  const { members = [], join = [], found, recover, replicas, home, ...rest } = options
  // `cassandra` has this default only for a node that founds.
  const isFounder = options.join === undefined || members.length > 0
  const listen = isFounder ? parseNodeOptions(options).listen : options.listen
  return { ...rest, listen, join: [...new Set([seed, ...(join as string[]), ...members])] }
}
