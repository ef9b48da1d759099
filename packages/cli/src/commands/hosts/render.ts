import { once } from 'node:events'
import { hostname } from 'node:os'
import {
  FILE_FIELDS,
  type FileSettings,
  isHostName,
  preview,
  type RenderEvent,
  Renderer,
  readFileSettings,
} from '@cassiopeia/agent'
import {
  type LogFields,
  type Logger,
  NodeConfigFiles,
  nodePorts,
  nodeProbes,
  silentLogger,
} from '@cassiopeia/env'
import { CassioError, formatDuration, refusesConnection } from '@cassiopeia/protocol'
import { renderJson, renderMessage } from '../../output/value'
import { askHiddenOnTerminal } from '../../process/ask-on-terminal'
import { ExitCode } from '../../process/exit-codes'
import { type Io, say, write } from '../../process/io'
import { StopRequest } from '../../process/signals'
import { type ConnectFlags, findConnection, logLogins } from '../connect'
import { attributeName } from '../node-flags'
import { configError } from '../secret'
import { type KeyspaceFlag, openCatalogClient } from './catalog-client'
import { readTemplate, reloadAtHangUp } from './templates'

export interface RenderFlags extends ConnectFlags, KeyspaceFlag {
  readonly host?: string
  readonly accept?: boolean
  readonly once?: boolean
  readonly dryRun?: boolean
  readonly json?: boolean
}

const DATA_WAIT_MS_DEFAULT = 30_000
/** A warning is not repeated within this time. Otherwise every reconnect would print one. */
const SAME_WARNING_MS = 60_000
/** How many different warnings are remembered. */
const WARNINGS_MAX = 100

export async function runRender(
  templatePath: string,
  file: string | undefined,
  flags: RenderFlags,
  io: Io,
): Promise<number> {
  const settings = parseFlags(templatePath, file, flags)
  const host = flags.host ?? hostname()
  if (!isHostName(host))
    throw configError(`${JSON.stringify(host)} is no host name; give --host NAME`)
  let template = await readTemplate(settings)
  const connection = await findConnection(flags, io.environment, askHiddenOnTerminal(io))
  const { timeoutMs = DATA_WAIT_MS_DEFAULT } = connection
  const { client, connected } = openCatalogClient(connection, flags)
  const logger = warningsTo(io, flags.json === true)
  logLogins(client, logger)
  const onProblem = ({ message }: Error) => logger.warn(message)
  const mirror = (prefix: string) => client.mirror(prefix, { onProblem })
  const stop = new StopRequest(['SIGINT', 'SIGTERM'])
  const isOneShot = flags.once || flags.dryRun
  const deadline = AbortSignal.timeout(timeoutMs)
  const timeoutError = new CassioError(
    'CASSIO_TIMEOUT',
    `the data is incomplete after ${formatDuration(timeoutMs)}`,
  )
  let renderer: Renderer | undefined
  const stopReloading = reloadAtHangUp([settings], logger, ([next = template]) => {
    template = next
    renderer?.reload(next)
  })
  try {
    // Unless it runs only once, the renderer waits for the cluster. Bad credentials still fail.
    await connected.catch((error: CassioError) => {
      if (isOneShot || refusesConnection(error.code)) throw error
      onProblem(error)
    })
    const ports = { ...nodePorts({ logger }), probes: nodeProbes(), files: new NodeConfigFiles() }
    if (flags.dryRun) {
      const options = {
        template,
        host,
        mirror,
        ports: { ...ports, sql: client.sql },
        follow: settings.follow,
      }
      const { text, data } = await preview(options, AbortSignal.any([stop.signal, deadline]))
      await write(io, flags.json ? `${JSON.stringify({ text, read: [...data.keys()] })}\n` : text)
      return ExitCode.ok
    }
    const onEvent = (event: RenderEvent) => void write(io, lineOf(event, settings, flags))
    const { accept } = flags
    const options = { settings, template, host, client, mirror, ports, accept, onEvent }
    renderer = await Renderer.open(options)
    if (template !== options.template) renderer.reload(template)
    const end = isOneShot ? AbortSignal.any([stop.signal, deadline]) : stop.signal
    if (!end.aborted) await Promise.race([isOneShot ? renderer.once() : renderer.run(), ended(end)])
    await renderer.close()
    const { obstacle } = renderer.status
    if (!isOneShot) return stop.signal.aborted ? ExitCode.ok : ExitCode.fatal
    if (obstacle?.kind === 'incomplete') throw timeoutError
    return obstacle === undefined ? ExitCode.ok : ExitCode.no
  } catch (error) {
    if (stop.signal.aborted) return stop.exitCode(ExitCode.error)
    throw error === deadline.reason ? timeoutError : error
  } finally {
    await renderer?.close()
    stop.forget()
    stopReloading()
    await client.disconnect()
  }
}

function ended(signal: AbortSignal): Promise<unknown> {
  return once(signal, 'abort')
}

function parseFlags(template: string, file: string | undefined, flags: RenderFlags): FileSettings {
  if (file === undefined && !flags.dryRun)
    throw configError('name the FILE to write, or give --dry-run')
  const byName = flags as Readonly<Record<string, unknown>>
  if (flags.once && byName.spread !== undefined) {
    throw configError('--spread cannot be used with --once, which does not wait')
  }
  const given = Object.fromEntries(FILE_FIELDS.map((name) => [name, byName[attributeName(name)]]))
  const fields = { ...given, template, file: file ?? '-', ...(flags.once && { spread: '0' }) }
  const settings = readFileSettings(fields, (field) => `--${field}`)
  if (Array.isArray(settings)) throw configError(settings.join('; '))
  return settings
}

function lineOf(event: RenderEvent, { file }: FileSettings, { json }: RenderFlags): string {
  if (json) return `${renderJson({ ...event, file })}\n`
  if (event.type === 'kept') return `${file} lacks changes: ${renderMessage(event.message)}\n`
  return event.type === 'written' ? `wrote ${file}\n` : `${file} is current\n`
}

/** Returns a logger for warnings. It escapes their text, which may quote arbitrary keys. */
export function warningsTo(io: Io, isJson: boolean): Logger {
  const said = new Set<string>()
  let sinceMs = performance.now()
  const warn = (message: string, fields?: LogFields) => {
    const text = fields === undefined ? message : `${message}: ${JSON.stringify(fields)}`
    const line = isJson ? renderJson({ type: 'warning', message, ...fields }) : renderMessage(text)
    if (performance.now() > sinceMs + SAME_WARNING_MS || said.size >= WARNINGS_MAX) {
      said.clear()
      sinceMs = performance.now()
    }
    if (!said.has(line)) say(io, line)
    said.add(line)
  }
  return { ...silentLogger, warn, error: warn }
}
