import { once } from 'node:events'
import {
  Agent,
  type AgentOptions,
  type Definition,
  readDefinition,
  withUnitAdvice,
} from '@cassiopeia/agent'
import { readKeyFile, readPemFile, secretAuthorities } from '@cassiopeia/env'
import { CassioError, parseAddress } from '@cassiopeia/protocol'
import { askHiddenOnTerminal } from '../../process/ask-on-terminal'
import { ExitCode } from '../../process/exit-codes'
import { type Io, write } from '../../process/io'
import { StopRequest } from '../../process/signals'
import { mistakesError } from '../../settings/settings-file'
import {
  type ConnectFlags,
  type ConnectSettings,
  findConnection,
  logLogins,
  parseAddresses,
} from '../connect'
import { areFiles, readingAgain, readTlsFile } from '../credentials'
import { configError, readSecretFile } from '../secret'
import { AGENT_DEFAULT, DNS_DEFAULT } from './agent-flags'
import { type AgentFile, readAgentFile } from './agent-settings'
import { type KeyspaceFlag, openCatalogClient } from './catalog-client'
import { readFiles, reloadAtHangUp } from './templates'
import { type HostFlags, hostPorts, identityOf, leaseTtlMs, parsePairs } from './this-host'

export interface AgentFlags extends ConnectFlags, KeyspaceFlag, HostFlags {
  readonly label?: string[]
  readonly listen?: string
  readonly httpTokenFile?: string
  readonly checkHost?: string[]
  readonly dns?: string
  readonly dnsDomain?: string
  readonly datacenter?: string
  readonly clusterDatacenter?: string
  readonly data?: string
  readonly mirror?: string[]
  readonly writable?: string[]
  readonly relay?: string
  readonly relayCert?: string
  readonly relayKey?: string
  readonly relayTokenFile?: string
  readonly relayCa?: string
  readonly from?: string[]
}

/** Runs `cassio agent` until it gets a signal or fails. */
export async function runAgent({ config: path, ...given }: AgentFlags, io: Io): Promise<number> {
  const file: AgentFile =
    path === undefined ? { flags: {}, lists: {}, mistakes: [] } : await readAgentFile(path)
  const flags: AgentFlags = { ...file.flags, ...given }
  const services = parseServices(file, flags)
  const files = await readFiles(file, path)
  const mistakes = file.mistakes.sort((a, b) => a.line - b.line)
  if (mistakes.length > 0) throw mistakesError(path!, mistakes)
  // The agent's --datacenter is only a name for Consul clients. Connect by --cluster-datacenter.
  const connection = { ...flags, datacenter: flags.clusterDatacenter }
  const settings = await findConnection(connection, io.environment, askHiddenOnTerminal(io))
  const options = { ...(await readOptions(flags, settings)), services, files }
  const ports = hostPorts(flags, io)
  const stop = new StopRequest(['SIGINT', 'SIGTERM'])
  const stopped = once(stop.signal, 'abort').then(() => undefined)
  const { client } = openCatalogClient(settings, flags)
  logLogins(client, ports.logger)
  let agent: Agent | undefined
  const fileSettings = files.map((each) => each.settings)
  const stopReloading = reloadAtHangUp(fileSettings, ports.logger, (all) => agent?.reloadFiles(all))
  try {
    agent = await Agent.start(client, ports, options).catch((error: NodeJS.ErrnoException) => {
      const isRoot = process.getuid?.() === 0
      if (error instanceof CassioError) throw withUnitAdvice(error, io.environment, isRoot)
      const advice = 'Is another agent or Consul running? Stop it, or change --listen and --dns.'
      const fields = { reason: error.message, ...(error.code === 'EADDRINUSE' && { advice }) }
      // This is not a mistake in the settings: exit so that a service manager tries again.
      ports.logger.error('the agent cannot start', fields)
      return undefined
    })
    if (agent === undefined) return ExitCode.fatal
    const { host } = options
    ports.logger.info('the agent listens', { host, ...agent.addresses })
    if (flags.json || io.output.isTTY !== true) {
      await write(io, `${JSON.stringify({ type: 'listening', host, ...agent.addresses })}\n`)
    }
    const failure = await Promise.race([agent.failed, stopped])
    if (failure === undefined) return ExitCode.ok
    ports.logger.error('the agent cannot continue', { code: failure.code, reason: failure.message })
    return ExitCode.fatal
  } finally {
    await agent?.close()
    await client.disconnect()
    stop.forget()
    stopReloading()
  }
}

/** Returns the file's valid services, and appends the errors of the others to `mistakes`. */
function parseServices({ lists, mistakes }: AgentFile, flags: AgentFlags): Definition[] {
  return (lists.services ?? []).flatMap(({ fields, line }) => {
    const parsed = readDefinition(fields, identityOf(flags))
    if (!Array.isArray(parsed)) return [parsed]
    mistakes.push(...parsed.map((message) => ({ line, message })))
    return []
  })
}

async function readOptions(flags: AgentFlags, login: ConnectSettings): Promise<AgentOptions> {
  const { listen = AGENT_DEFAULT, dns = DNS_DEFAULT, relay, from, relayTokenFile: path } = flags
  const readToken = () => readSecretFile(path!, "the relay's token file")
  const token = path === undefined ? undefined : readToken()
  const readRelayTls = async () => {
    const cert = await readTlsFile('--relay-cert', flags.relayCert, readPemFile)
    const key = await readTlsFile('--relay-key', flags.relayKey, readKeyFile)
    return cert && key ? { cert, key } : undefined
  }
  const tls = await readRelayTls()
  const readRelay = async () => ({ token: readToken(), tls: await readRelayTls() })
  const readHttpToken = () => ({
    token: readSecretFile(flags.httpTokenFile!, 'the HTTP token file'),
  })
  return {
    ...identityOf(flags),
    labels: parsePairs('label', flags.label),
    listen: parseListen('listen', listen),
    httpToken: flags.httpTokenFile && readHttpToken().token,
    readHttpToken: areFiles([flags.httpTokenFile]) ? readHttpToken : undefined,
    checkHosts: flags.checkHost,
    dns: dns === 'off' ? undefined : parseListen('dns', dns),
    dnsDomain: flags.dnsDomain?.toLowerCase().replace(/^\.|\.$/g, ''),
    keyspace: flags.keyspace,
    datacenter: flags.datacenter,
    directory: flags.data,
    mirror: flags.mirror,
    writable: flags.writable,
    ttlMs: leaseTtlMs(flags),
    relay:
      relay === undefined
        ? undefined
        : {
            listen: parseListen('relay', relay),
            token,
            tls,
            readAgain: areFiles([path, flags.relayCert, flags.relayKey]) ? readRelay : undefined,
          },
    from: from && {
      addresses: parseAddresses('from', from.join(',')),
      token: token && (readingAgain([path], token, readToken) ?? token),
      tls: token === undefined ? undefined : await relayTrust(flags, login),
    },
  }
}

/** Returns the TLS options with which the agent verifies the relays that it follows. */
async function relayTrust({ relayCa }: AgentFlags, { tls, secret }: ConnectSettings) {
  const read = async () => ({ ca: await readTlsFile('--relay-ca', relayCa, readPemFile) })
  const own = await read()
  if (own.ca !== undefined) return readingAgain([relayCa], own, read) ?? own
  const ca =
    (typeof tls === 'object' ? tls.ca : undefined) ??
    (secret === undefined ? undefined : await secretAuthorities([secret]))
  return ca === undefined ? true : { ca }
}

/** Parses an address to listen on. It may have port 0, which selects a free port. */
function parseListen(name: string, text: string) {
  try {
    const isAny = text.endsWith(':0')
    const address = parseAddress(isAny ? `${text}1` : text)
    return isAny ? { ...address, port: 0 } : address
  } catch (error) {
    throw configError(`${name}: ${(error as Error).message}`)
  }
}
