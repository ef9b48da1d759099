import { spawn } from 'node:child_process'
import { Registration, readDefinition, setMaintenance } from '@cassiopeia/agent'
import { HAS_PROCESS_GROUPS, type KillOptions, ProgramStopper } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { askHiddenOnTerminal } from '../../process/ask-on-terminal'
import { ExitCode } from '../../process/exit-codes'
import { type Io, write } from '../../process/io'
import { KILLED_MESSAGE, parseKillAfter, SERVICE_KILL_AFTER } from '../../process/kill-after'
import { exitCodeOf } from '../../process/signals'
import { type ConnectFlags, findConnection, logLogins } from '../connect'
import { configError } from '../secret'
import { type KeyspaceFlag, openCatalogClient } from './catalog-client'
import {
  type HostFlags,
  hostPorts,
  identityOf,
  leaseTtlMs,
  parseDurationFlag,
  parsePairs,
} from './this-host'

export interface ServiceFlags extends ConnectFlags, KeyspaceFlag, HostFlags {
  readonly port?: string
  readonly id?: string
  readonly tag?: string[]
  readonly meta?: string[]
  readonly check?: string[]
  readonly every?: string
  readonly timeout?: string
  readonly failures?: string
  readonly removeAfter?: string
  readonly drain?: string
  readonly killAfter?: string
  readonly maintenance?: string
}

const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGQUIT'] as const
/** Signals that are passed on to the program, which may reload settings or reopen logs. */
const FORWARDED_SIGNALS = ['SIGHUP', 'SIGUSR1', 'SIGUSR2'] as const
/** Signals this close together count as one: the terminal and npm both send us a Ctrl-C. */
const ONE_KEY_PRESS_MS = 400

/** Runs `cassio service`. @returns the exit code of the command. */
export async function runService(
  name: string,
  command: readonly string[],
  flags: ServiceFlags,
  io: Io,
): Promise<number> {
  if (flags.maintenance !== undefined) return runMaintenance(name, command, flags, io)
  const identity = identityOf(flags)
  const { id, port, tag: tags, check, every, timeout, failures } = flags
  const meta = parsePairs('--meta', flags.meta)
  const fields = { name, id, port, tags, meta, check, every, timeout, failures }
  const definition = readDefinition({ ...fields, 'remove-after': flags.removeAfter }, identity)
  if (Array.isArray(definition)) throw configError(definition.join('\n  '))
  if (command.length === 0 && definition.checks.some(({ target }) => target.type === 'ttl')) {
    throw configError('a ttl check needs a COMMAND, which reports to $CASSIO_CHECK_URL')
  }
  if (command[0] === '') throw configError('COMMAND is empty')
  const drainMs = parseDurationFlag('--drain', flags.drain ?? '2s', 0)
  const ttlMs = leaseTtlMs(flags)
  const ports = hostPorts(flags, io)
  const killing = {
    killAfterMs: killAfterMs(flags),
    onKill: () => ports.logger.warn(KILLED_MESSAGE),
  }
  const settings = await findConnection(flags, io.environment, askHiddenOnTerminal(io))
  const { client, connected } = openCatalogClient(settings, flags)
  logLogins(client, ports.logger)
  let refuse!: (error: CassioError) => void
  const refused = new Promise<CassioError>((resolve) => {
    refuse = resolve
  })
  const registration: Registration = new Registration(client, ports, {
    definition,
    identity,
    ttlMs,
    // Denied access is fatal only before the first registration, not if a grant is revoked later.
    onRefused: (error) => registration.wasRegistered || refuse(error),
  })
  try {
    // Fail on bad credentials, but start the program even if the cluster is unreachable.
    await connected.catch((error: CassioError) => {
      if (error.code === 'CASSIO_UNAUTHORIZED') throw error
    })
    const url = await registration.listenForReports()
    const environment = { ...io.environment, CASSIO_CHECK_URL: url }
    const start = () => (command.length > 0 ? startChild(command, environment, killing) : undefined)
    return await supervise(registration, start, drainMs, refused)
  } finally {
    await registration.close()
    await client.disconnect()
  }
}

function killAfterMs({ killAfter = SERVICE_KILL_AFTER }: ServiceFlags): number {
  try {
    return parseKillAfter(killAfter)
  } catch (error) {
    throw configError(`--kill-after: ${(error as Error).message}`)
  }
}

async function supervise(
  registration: Registration,
  start: () => Child | undefined,
  drainMs: number,
  refused: Promise<CassioError>,
): Promise<number> {
  let child: Child | undefined
  let endWithoutChild!: (code: number) => void
  let firstSignalAtMs: number | undefined
  let isChildStopping = false
  const stopChild = (name: NodeJS.Signals) => {
    isChildStopping = true
    if (child === undefined) endWithoutChild(ExitCode.ok)
    else child.stop(name)
  }
  const stop = (name: NodeJS.Signals) => {
    if (firstSignalAtMs === undefined) {
      firstSignalAtMs = performance.now()
      void registration.drain(drainMs).then(() => isChildStopping || stopChild(name))
    } else if (performance.now() - firstSignalAtMs > ONE_KEY_PRESS_MS) stopChild(name)
  }
  const forwardSignal = (name: NodeJS.Signals) => child!.forward(name)
  for (const name of STOP_SIGNALS) process.on(name, stop)
  for (const name of FORWARDED_SIGNALS) process.on(name, forwardSignal)
  try {
    // The listeners come first: without them, a signal would kill us and orphan the program.
    child = start()
    if (child === undefined) for (const name of FORWARDED_SIGNALS) process.off(name, forwardSignal)
    const ended =
      child?.ended ??
      new Promise<number>((resolve) => {
        endWithoutChild = resolve
      })
    registration.start()
    const outcome = await Promise.race([ended, refused])
    if (typeof outcome === 'number') return outcome
    stopChild('SIGTERM')
    await ended
    throw outcome
  } finally {
    for (const name of STOP_SIGNALS) process.off(name, stop)
    for (const name of FORWARDED_SIGNALS) process.off(name, forwardSignal)
  }
}

async function runMaintenance(
  name: string,
  command: readonly string[],
  flags: ServiceFlags,
  io: Io,
): Promise<number> {
  const { maintenance, json } = flags
  if (maintenance !== 'on' && maintenance !== 'off') {
    const advice = "For example: cassio service --maintenance on web 'new disk'"
    throw configError(`--maintenance takes on or off, not ${JSON.stringify(maintenance)}`, advice)
  }
  if (flags.id !== undefined || flags.port !== undefined) {
    throw configError(
      '--maintenance applies to all instances of NAME on a host; omit --id and --port',
    )
  }
  const { host } = identityOf(flags)
  const settings = await findConnection(flags, io.environment, askHiddenOnTerminal(io))
  const { client, connected } = openCatalogClient(settings, flags)
  const isOn = maintenance === 'on'
  try {
    await connected
    await setMaintenance(client, { name, host }, isOn ? command.join(' ') : undefined)
  } finally {
    await client.disconnect()
  }
  const text = `${name} on ${host} is ${isOn ? '' : 'not '}in maintenance`
  await write(io, `${json ? JSON.stringify({ name, host, maintenance: isOn }) : text}\n`)
  return ExitCode.ok
}

interface Child {
  /**
   * Resolves to the exit code as a shell reports it.
   * @throws CassioError CASSIO_CONFIG if the program cannot be started.
   */
  readonly ended: Promise<number>
  /** Signals the program and its descendants, and kills them if they do not exit in time. */
  stop(name: NodeJS.Signals): void
  /** Signals only the program. */
  forward(name: NodeJS.Signals): void
}

/**
 * Starts a program in its own process group, so that Ctrl-C does not reach it directly. The service
 * must first be drained: marked as stopping, so that its clients move away.
 */
function startChild(
  [program, ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
  killing: KillOptions,
): Child {
  const child = spawn(program!, args, { detached: HAS_PROCESS_GROUPS, stdio: 'inherit', env })
  const ended = new Promise<number>((resolve, reject) => {
    child.once('exit', (code, name) => resolve(code ?? exitCodeOf(name!)))
    child.on('error', ({ code }: NodeJS.ErrnoException) => {
      const advice = "Give the program and each argument as a word of its own, or use: sh -c '...'"
      reject(configError(`${JSON.stringify(program)} cannot be started (${code})`, advice))
    })
  })
  const stopper = new ProgramStopper(child, HAS_PROCESS_GROUPS, killing)
  return {
    ended: ended.finally(() => stopper.finish()),
    stop: (name) => stopper.stop(name),
    forward(name) {
      if (child.pid !== undefined) child.kill(name)
    },
  }
}
