import { open, rm, writeFile } from 'node:fs/promises'
import type { LogLevelOptions } from '@cassiopeia/client'
import {
  CassioError,
  type ClusterMember,
  invalid,
  type LogLevelAnswer,
  machineOf,
  machinesOf,
} from '@cassiopeia/protocol'
import { toCassioError } from '../../output/error'
import { renderTable } from '../../output/table'
import { formatBytes, formatDuration } from '../../output/units'
import { abortable } from '../../process/signals'
import type { VerbCall, VerbOutcome } from '../verb'

type NodeLevel = { readonly address: string } & (LogLevelAnswer | { readonly error: CassioError })

/** `cassio log-level [LEVEL] [NODE]`. */
export async function runLogLevel(call: VerbCall): Promise<VerbOutcome> {
  const { input, request, print, style } = call
  const [word, node] = input.operands.map(String)
  const { choices } = input.verb.operands[0]!
  const level = word?.toLowerCase() as LogLevelOptions['level']
  if (level !== undefined && !choices!.includes(level)) {
    throw invalid(`LEVEL must be one of ${choices!.join(', ')}, not ${JSON.stringify(word)}`)
  }
  const durationMs = input.durationMs('for')
  if (durationMs !== undefined && (level === undefined || level === 'reset')) {
    throw invalid('--for needs a level, as in: log-level debug --for 10m')
  }
  const addresses = node === undefined ? await allAddresses(call) : await lanesOf(call, node)
  const nodes: NodeLevel[] = await Promise.all(
    addresses.map((address) =>
      call.client.logLevel(address, { ...request, level, durationMs }).then(
        (answer) => ({ address, ...answer }),
        (error: unknown) => ({ address, error: toCassioError(error) }),
      ),
    ),
  )
  const errors = nodes.flatMap((each) => ('error' in each ? [each.error] : []))
  if (errors.length === nodes.length) throw errors[0]
  const columns = ['NODE', 'LEVEL', 'ENDS'].map((title) => ({ title }))
  await print(renderTable(columns, nodes.map(levelRow), style), { nodes: nodes.map(levelJson) })
  return errors.length === 0 ? 'found' : 'missing'
}

function levelRow(node: NodeLevel): string[] {
  if ('error' in node) return [node.address, '?', `failed: ${node.error.message}`]
  const { address, level, usual, leftMs } = node
  return [address, level, leftMs === null ? '-' : `in ${formatDuration(leftMs)}, then ${usual}`]
}

function levelJson(node: NodeLevel): unknown {
  if (!('error' in node)) return node
  return { address: node.address, error: { code: node.error.code, message: node.error.message } }
}

/** `cassio profile NODE`. */
export async function runProfile(call: VerbCall): Promise<VerbOutcome> {
  const { input, request, print, showProgress } = call
  const durationMs = input.durationMs('for')
  const given = input.text('output')
  if (given === '-' && input.flag('json')) throw invalid('--json needs a file as --output')
  const addressLookup = lanesOf(call, String(input.operands[0]))
  const lanes = await abortable(addressLookup, request.signal, 'none')
  const address = lanes[0]!
  if (lanes.length > 1) {
    call.note(`profiling the first lane; the others are ${lanes.slice(1).join(', ')}`)
  }
  const onProgress = (leftMs: number) =>
    showProgress(`profiling ${address}: ${Math.ceil(leftMs / 1_000)}s left`)
  const takeProfile = () => call.client.profile(address, { ...request, durationMs, onProgress })
  if (given === '-') {
    await call.printRaw(await takeProfile())
    return 'found'
  }
  const file = given ?? defaultName(address)
  const isNew = await checkWritable(file)
  try {
    const bytes = await takeProfile()
    await writeFile(file, bytes)
    const text = `wrote ${file}, ${formatBytes(bytes.length)}`
    await print(text, { address, file, bytes: bytes.length })
    return 'found'
  } catch (error) {
    if (isNew) await rm(file, { force: true })
    throw error
  }
}

function defaultName(address: string): string {
  const time = new Date().toISOString().slice(0, 19).replace(/[-:]/g, '')
  return `${address.replace(/[^\w.-]+/g, '-')}-${time}Z.cpuprofile`
}

/**
 * Checks that `file` can be written before the profile is taken, without changing its content.
 * @returns whether the file was created.
 */
async function checkWritable(file: string): Promise<boolean> {
  try {
    await (await open(file, 'wx')).close()
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    await (await open(file, 'a')).close()
    return false
  }
}

async function allAddresses({ connect }: VerbCall): Promise<string[]> {
  const { members } = (await connect()).clusterMap()
  // A node that lost its disk and rejoined is listed twice.
  return [...new Set(members.map(({ address }) => address))].sort()
}

/**
 * Resolves a node's name, which is an address or a prefix of its id, to its address. A machine's
 * name gives the addresses of all its lanes.
 */
async function lanesOf(
  { client, connect, request }: VerbCall,
  name: string,
): Promise<readonly string[]> {
  if (!/^[0-9a-f-]+$/.test(name)) {
    // The name is an address. Probe it before `connect`, because a contact point answers even while
    // the cluster is forming. Other nodes are known only from the cluster map, which needs
    // `connect`.
    const probe = () => client.logLevel(name, request)
    const answer = await probe().catch(async (error: unknown) => {
      const code = error instanceof CassioError ? error.code : undefined
      if (code !== 'CASSIO_INVALID' && code !== 'CASSIO_CONNECTION') return undefined
      const { members } = (await connect()).clusterMap()
      return members.some(({ lane }) => lane !== undefined) ? probe() : undefined
    })
    // Ports are compared, because the host may have another name in the cluster map.
    const isNamed = (lane: string) => name.endsWith(lane.slice(lane.lastIndexOf(':')))
    if (!answer?.lanes?.length || answer.lanes.some(isNamed)) return [name]
    await connect()
    return answer.lanes
  }
  const { members } = (await connect()).clusterMap()
  const found = members.filter(({ id }) => id.startsWith(name))
  if (found.length > 1) throw invalid(`the ids of ${found.length} members begin with ${name}`)
  const isMeant = (member: ClusterMember) =>
    machineOf(member).startsWith(name) ||
    (found.length === 0 && member.lane !== undefined && member.address.startsWith(`${name}:`))
  const [lanes = found] = machinesOf(members.filter(isMeant)).values()
  // If no id matches, the name may be a host name.
  return lanes.length === 0 ? [name] : [...new Set(lanes.map(({ address }) => address))]
}
