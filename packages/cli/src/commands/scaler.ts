import { readFile } from 'node:fs/promises'
import { nodePortsWithHttp } from '@cassiopeia/env'
import { formatAddress, LANE_COUNTS } from '@cassiopeia/protocol'
import { ExitCode } from '../process/exit-codes'
import type { Io } from '../process/io'
import { onStopSignal } from '../process/signals'
import type { Site } from '../scaler/next-step'
import { Scaler } from '../scaler/scaler'
import { StatefulSet } from '../scaler/stateful-set'
import { type ConnectFlags, findConnection, openClient } from './connect'
import { parseWholeNumber } from './flags'
import { type LogFlags, openNodeLog } from './node-log'
import { configError } from './secret'

/** The largest number of members that a cluster accepts. */
const REPLICAS_MAX = 1_000

export interface ScalerFlags extends ConnectFlags, LogFlags {
  readonly replicas: string
  readonly statefulset: string
  /** The datacenter of the StatefulSet's pods. */
  readonly place?: string
  readonly rf?: string
  readonly leave?: boolean
  readonly domain?: string
  readonly json?: boolean
}

export async function runScaler(flags: ScalerFlags, io: Io): Promise<number> {
  const replicas = parseWholeNumber('--replicas', flags.replicas, 1, REPLICAS_MAX)
  if (!/^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/.test(flags.statefulset)) {
    const given = JSON.stringify(flags.statefulset)
    throw configError(`--statefulset must be a name of a-z, 0-9 and hyphens, not ${given}`)
  }
  const site = siteOf(flags, replicas, io.environment)
  const { CASSIO_SCALER_CORES: given } = io.environment
  const cores = given
    ? parseWholeNumber('CASSIO_SCALER_CORES', given, 1, LANE_COUNTS.at(-1)!)
    : undefined
  const server = apiServerOf(io.environment)
  const settings = await findConnection(flags, io.environment)
  const newClient = () => openClient(settings).client
  const { logger } = openNodeLog({ ...flags, ...(flags.json && { logFormat: 'json' }) }, io)
  const ports = nodePortsWithHttp({ logger })
  // Read files directly: the `Disk` port would try to make the service account's files private.
  const setPorts = { http: ports.http!, clock: ports.clock, files: { readFile } }
  const set = new StatefulSet(flags.statefulset, server, setPorts)
  const scaler = new Scaler({ replicas, cores, site, set, newClient }, ports)
  const forget = onStopSignal(['SIGINT', 'SIGTERM'], () => scaler.close())
  try {
    await scaler.run()
    return ExitCode.ok
  } finally {
    forget()
  }
}

function siteOf(flags: ScalerFlags, replicas: number, environment: Io['environment']): Site {
  const { place: datacenter, rf, leave, domain = environment.CASSIO_SCALER_DOMAIN } = flags
  if (rf !== undefined && !datacenter) throw configError('--rf needs --place')
  if (leave && rf === undefined) throw configError('--leave needs --place and --rf')
  const factor = rf === undefined ? undefined : parseWholeNumber('--rf', rf, 1, replicas)
  return { domain: domain || undefined, datacenter, factor, leave }
}

function apiServerOf(environment: Io['environment']): string {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = '443' } = environment
  if (!host) {
    throw configError(
      'the scaler runs in a pod, but KUBERNETES_SERVICE_HOST is not set',
      'The Helm chart starts it. Outside Kubernetes, change the members with: cassio members',
    )
  }
  const number = parseWholeNumber('KUBERNETES_SERVICE_PORT', port, 1, 65_535)
  return `https://${formatAddress({ host, port: number })}`
}
