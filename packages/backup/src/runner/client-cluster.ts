import type { CassioClient } from '@cassiopeia/client'
import { type Ports, sleep } from '@cassiopeia/env'
import { withRetries } from '@cassiopeia/files'
import { BACKUP_LEASE_PREFIX, CassioError, sha256Hex } from '@cassiopeia/protocol'
import type { Cut, CutOptions } from '../cut/cut'
import { takeCut } from '../cut/take-cut'
import { type ReportedBackup, reportBackup } from '../state/backup-state'
import type { LiveCluster, RunLock } from './live-cluster'

/** After a runner was killed, the next one waits this long. */
const LOCK_TTL_MS = 30_000

/** A cluster, as the runner reaches it through a client. The user needs the grant `backup`. */
export class ClientCluster implements LiveCluster {
  constructor(
    private readonly client: CassioClient,
    private readonly ports: Ports,
  ) {}

  async connect(keyspace?: string): Promise<string> {
    await this.client.connect()
    if (keyspace !== undefined) await this.client.keyspace(keyspace).check()
    // The client's map may be that of a lost cluster, until its next refresh.
    const { clusterId } = await this.client.status()
    if (clusterId !== '') return clusterId
    throw new CassioError('CASSIO_UNAVAILABLE', 'the cluster has not formed yet')
  }

  /**
   * The lock is a lease, which no restore brings back. Taking a lease displaces its holder. So of
   * two runners that find it free at the same time, the later one goes on.
   */
  async tryLock(address: string, stop?: AbortSignal): Promise<RunLock | undefined> {
    const { client } = this
    const name = BACKUP_LEASE_PREFIX + sha256Hex(address).slice(0, 16)
    const holder = async () =>
      (await client.leases({ prefix: name })).find(({ state }) => state === 'held')
    if ((await this.patiently(holder, stop)) !== undefined) return undefined
    const lease = await this.patiently(() => client.lease(name, { ttlMs: LOCK_TTL_MS }), stop)
    return {
      signal: lease.signal,
      isHeld: async () => (await this.patiently(holder))?.fence === lease.fence,
      release: () => lease.release().catch(() => {}),
    }
  }

  async isRestoring(): Promise<boolean> {
    return (await this.client.status()).restore !== undefined
  }

  takeCut(options: CutOptions): Promise<Cut> {
    return takeCut(this.client, this.ports, options)
  }

  async readFile(
    sha256: string,
    start: number,
    end: number,
  ): Promise<AsyncIterable<Buffer> | undefined> {
    return (await this.patiently(() => this.client.files.get(sha256, { start, end })))?.content
  }

  report(backup: ReportedBackup): Promise<void> {
    return reportBackup(this.client, backup)
  }

  /** One failed call must not cost a backup. */
  private patiently<Result>(call: () => Promise<Result>, stop?: AbortSignal): Promise<Result> {
    const { clock, timers } = this.ports
    const time = { wallMs: () => clock.wallMs(), pause: (ms: number) => sleep(timers, ms) }
    return withRetries(time, call, () => !stop?.aborted)
  }
}
