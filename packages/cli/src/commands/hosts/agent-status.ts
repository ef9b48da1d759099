import { type AgentStatus, isUpToDate } from '@cassiopeia/agent'
import { CassioError } from '@cassiopeia/protocol'
import type { Style } from '../../output/style'
import { renderTable } from '../../output/table'
import { formatDuration } from '../../output/units'
import { renderJson, renderMessage } from '../../output/value'
import { ExitCode } from '../../process/exit-codes'
import { type Io, write } from '../../process/io'
import { parseAddresses } from '../connect'
import { readSecretFile } from '../secret'
import { AGENT_DEFAULT } from './agent-flags'
import { readAgentFile } from './agent-settings'

export interface StatusFlags {
  readonly agent?: string
  readonly config?: string
  readonly listen?: string
  readonly httpTokenFile?: string
  readonly json?: boolean
}

const TIMEOUT_MS = 5_000

export async function runAgentStatus(flags: StatusFlags, io: Io): Promise<number> {
  const inFile = flags.config ? (await readAgentFile(flags.config)).flags : {}
  const given = flags.listen ?? flags.agent ?? String(inFile.listen || AGENT_DEFAULT)
  const path = flags.httpTokenFile ?? inFile.httpTokenFile
  const token = path
    ? readSecretFile(String(path), 'the HTTP token file')
    : io.environment.CONSUL_HTTP_TOKEN
  const status = await fetchStatus(parseAddresses('--agent', given)[0]!, token)
  await write(io, `${flags.json ? renderJson(status) : render(status, io.outputStyle)}\n`)
  return isUpToDate(status) ? ExitCode.ok : ExitCode.no
}

async function fetchStatus(address: string, token: string | undefined): Promise<AgentStatus> {
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    const headers = { 'X-Consul-Token': token ?? '' }
    const url = `http://${address}/v1/agent/status`
    const response = await fetch(url, { signal, headers, redirect: 'error' })
    if (response.status === 403) {
      throw new CassioError('CASSIO_UNAUTHORIZED', `the agent at ${address} needs its token`, {
        advice: 'Give its --config or --http-token-file, or set CONSUL_HTTP_TOKEN.',
      })
    }
    if (!response.ok) throw new Error(`the answer has the status ${response.status}`)
    const status = (await response.json()) as AgentStatus
    if (!Array.isArray(status.copies)) throw new Error('another program has answered')
    return status
  } catch (error) {
    if (error instanceof CassioError) throw error
    const { message } = ((error as Error).cause ?? error) as Error
    throw new CassioError('CASSIO_CONNECTION', `no agent answers at ${address}: ${message}`, {
      advice: 'Start one with cassio agent, or name its address with --agent.',
    })
  }
}

function render(status: AgentStatus, style: Style): string {
  const { host, address, isRegistered, from, copies, services, files, invalid } = status
  const short = (text = '') => renderMessage(text.split('\n')[0]!.slice(0, 120))
  const table = (titles: string[], rows: string[][]) => {
    const columns = titles.map((title) => ({ title }))
    return rows.length === 0 ? [] : [renderTable(columns, rows, style)]
  }
  const source = from.length === 0 ? 'the cluster' : from.join(', ')
  const copyRows = copies.map(({ prefix, keys, staleMs, problem }) => {
    const age = staleMs === null ? 'not complete yet' : formatDuration(staleMs)
    return [prefix, String(keys), age, short(problem)]
  })
  const serviceRows = services.map((each) => {
    const listed = each.isRegistered ? 'yes' : 'no'
    return [each.name, each.id, each.status ?? 'starting', listed, short(each.problem)]
  })
  const fileRows = files.map(({ file, written, failed, obstacle }) => {
    return [file, String(written), String(failed), renderMessage(obstacle?.message ?? '')]
  })
  const invalidRows = invalid.first.map(({ key, reason }) => [short(key), short(reason)])
  return [
    `${host} (${address}) follows ${source}, and is ${isRegistered ? '' : 'not '}registered.`,
    ...table(['PREFIX', 'KEYS', 'AGE AT MOST', 'PROBLEM'], copyRows),
    ...table(['SERVICE', 'ID', 'STATUS', 'REGISTERED', 'PROBLEM'], serviceRows),
    ...table(['FILE', 'WRITTEN', 'FAILED', 'LACKS CHANGES BECAUSE'], fileRows),
    ...table([`IGNORED RECORDS (${invalid.count})`, 'REASON'], invalidRows),
  ].join('\n\n')
}
