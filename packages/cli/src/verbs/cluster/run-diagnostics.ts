import { open, rm, writeFile } from 'node:fs/promises'
import type { LogLevelOptions } from '@cassiopeia/client'
import { CassioError, invalid, type LogLevelAnswer } from '@cassiopeia/protocol'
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
  const addresses = node === undefined ? await allAddresses(call) : [await addressOf(call, node)]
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
  const addressLookup = addressOf(call, String(input.operands[0]))
  const address = await abortable(addressLookup, request.signal, 'none')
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

/** Resolves a node's name, which is an address or a prefix of its id, to its address. */
async function addressOf({ client, connect, request }: VerbCall, name: string): Promise<string> {
  if (!/^[0-9a-f-]+$/.test(name)) {
    // The name is an address. Probe it before `connect`, because a contact point answers even while
    // the cluster is forming. Other nodes are known only from the cluster map, which needs
    // `connect`.
    await client.logLevel(name, request).catch((error: unknown) => {
      const code = error instanceof CassioError ? error.code : undefined
      return code === 'CASSIO_INVALID' || code === 'CASSIO_CONNECTION' ? connect() : undefined
    })
    return name
  }
  const found = (await connect()).clusterMap().members.filter(({ id }) => id.startsWith(name))
  if (found.length > 1) throw invalid(`the ids of ${found.length} members begin with ${name}`)
  // If no id matches, the name may be a host name.
  return found[0]?.address ?? name
}
