import {
  Catalog,
  followCatalog,
  HOSTS_PREFIX,
  isHealthy,
  isServiceName,
  SERVICES_PREFIX,
  type Service,
  scanCatalog,
  serviceKey,
  serviceNameIn,
} from '@cassiopeia/agent'
import type { CassioClient } from '@cassiopeia/client'
import { formatAddress } from '@cassiopeia/protocol'
import { renderTable } from '../../output/table'
import { renderMessage } from '../../output/value'
import { askHiddenOnTerminal } from '../../process/ask-on-terminal'
import { ExitCode } from '../../process/exit-codes'
import { type Io, say, write } from '../../process/io'
import { StopRequest } from '../../process/signals'
import { type ConnectFlags, findConnection } from '../connect'
import { configError } from '../secret'
import { type KeyspaceFlag, openCatalogClient } from './catalog-client'

export interface ListFlags extends ConnectFlags, KeyspaceFlag {
  readonly all?: boolean
  readonly follow?: boolean
  readonly label?: string[]
  readonly json?: boolean
}

export function runServices(name: string | undefined, flags: ListFlags, io: Io): Promise<number> {
  if (name !== undefined && !isServiceName(name)) {
    throw configError(`${JSON.stringify(name)} is not the name of a service`)
  }
  // Service names ignore case, so no key prefix selects a service. Scan all services and filter.
  const isShown = (key: string) => name === undefined || serviceNameIn(key) === name.toLowerCase()
  return withClient(flags, io, async (client) => {
    if (flags.follow) return follow(client, isShown, flags, io)
    const catalog = await readCatalog(client, SERVICES_PREFIX, io, isShown)
    const all = (name === undefined ? catalog.names() : [name]).flatMap((each) => catalog.all(each))
    const shown = flags.all ? all : all.filter(isHealthy)
    await print(['NAME', 'HOST', 'ID', 'ADDRESS', 'STATUS', 'TAGS'], shown, rowOf, flags, io)
    const hidden = all.length - shown.length
    if (hidden > 0 && !flags.json) say(io, `(${hidden} not healthy; --all shows them)`)
    return shown.length > 0 ? ExitCode.ok : ExitCode.no
  })
}

export function runHosts(flags: ListFlags, io: Io): Promise<number> {
  const wanted = (flags.label ?? []).map((text) => text.split(/=(.*)/s) as [string, string?])
  return withClient(flags, io, async (client) => {
    const catalog = await readCatalog(client, HOSTS_PREFIX, io)
    const hosts = catalog
      .hosts()
      .filter(({ labels }) =>
        wanted.every(([name, value]) =>
          value === undefined ? Object.hasOwn(labels, name) : labels[name] === value,
        ),
      )
    const pairs = (labels: object) => Object.entries(labels).map((pair) => pair.join('='))
    await print(
      ['HOST', 'ADDRESS', 'LABELS'],
      hosts,
      ({ name, address, labels }) => [name, address, pairs(labels).join(' ')],
      flags,
      io,
    )
    return hosts.length > 0 ? ExitCode.ok : ExitCode.no
  })
}

async function withClient(
  flags: ListFlags,
  io: Io,
  body: (client: CassioClient) => Promise<number>,
): Promise<number> {
  const settings = await findConnection(flags, io.environment, askHiddenOnTerminal(io))
  const { client, connected } = openCatalogClient(settings, flags)
  try {
    await connected
    return await body(client)
  } finally {
    await client.disconnect()
  }
}

async function readCatalog(
  client: CassioClient,
  prefix: string,
  io: Io,
  isShown: (key: string) => boolean = () => true,
): Promise<Catalog> {
  const catalog = await scanCatalog(client, prefix)
  for (const [key, reason] of catalog.invalid) if (isShown(key)) sayIgnored(io, key, reason)
  return catalog
}

function sayIgnored(io: Io, key: unknown, reason: unknown): void {
  say(io, renderMessage(`(ignored ${JSON.stringify(key)}: ${reason})`))
}

/** Prints a line for each existing service instance, and then a line for each change. */
async function follow(
  client: CassioClient,
  isShown: (key: string) => boolean,
  { all, json }: ListFlags,
  io: Io,
): Promise<number> {
  const stop = new StopRequest(['SIGINT', 'SIGTERM'])
  const signal = AbortSignal.any([stop.signal, io.outputLost])
  const shown = (each: Service | undefined) => (each && (all || isHealthy(each)) ? each : undefined)
  const line = (event: 'set' | 'delete', service: Service) => {
    const text = `${event === 'set' ? '+' : '-'} ${rowOf(service).join('  ')}`.trimEnd()
    return write(io, `${json ? JSON.stringify({ event, ...service }) : text}\n`)
  }
  try {
    await followCatalog(client.mirror(SERVICES_PREFIX, { signal }), new Catalog(), {
      logger: {
        warn: (_, fields) =>
          isShown(String(fields?.key)) && sayIgnored(io, fields?.key, fields?.reason),
      },
      onReady: () => json && void write(io, '{"event":"ready"}\n'),
      async onChange(change) {
        if (change.type !== 'service') return
        if (!isShown(serviceKey((change.after ?? change.before)!))) return
        const [before, after] = [shown(change.before), shown(change.after)]
        if (after !== undefined) await line('set', after)
        else if (before !== undefined) await line('delete', change.after ?? before)
      },
    })
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    stop.forget()
  }
  return ExitCode.ok
}

function rowOf({ name, host, id, address, port, status, reason, tags }: Service): string[] {
  const where = port === 0 ? address : formatAddress({ host: address, port })
  return [name, host, id, where, reason ? `${status}: ${reason}` : status, tags.join(' ')]
}

async function print<T>(
  titles: readonly string[],
  records: readonly T[],
  row: (record: T) => string[],
  { json }: ListFlags,
  io: Io,
): Promise<void> {
  if (json) await write(io, records.map((each) => `${JSON.stringify(each)}\n`).join(''))
  else if (records.length === 0) say(io, '(none)')
  else {
    const columns = titles.map((title) => ({ title }))
    await write(io, `${renderTable(columns, records.map(row), io.outputStyle)}\n`)
  }
}
