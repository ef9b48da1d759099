import type { CassioClient, ClientOptions } from '@cassiopeia/client'
import { type SimCertificate, simCertifiedKey } from '@cassiopeia/env'
import type { TlsStatus } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, failure } from '../../node/support'

export const DAY_MS = 24 * 3_600_000
export const OWN_CA = 'Our CA'
export const FILES = { tlsCert: '/tls/cert', tlsKey: '/tls/key', tlsCa: '/tls/ca' } as const

export function tlsOf(cluster: SimulatedCluster, index = 0): TlsStatus {
  return cluster.node(index).reports.status().tls!
}

export function problemsOf(cluster: SimulatedCluster, index = 0): string[] {
  const { problems = [] } = cluster.node(index).reports.status()
  return problems.map(({ kind, message }) => `${kind}: ${message}`)
}

/** The log of a node, a line each. */
export function logOf(cluster: SimulatedCluster, index = 0): string {
  return cluster
    .machine(index)
    .logLines()
    .map((line) => JSON.stringify(line))
    .join('\n')
}

/** @returns the code and message with which `connect` fails. */
export async function refusal(
  cluster: SimulatedCluster,
  options: ClientOptions & { name?: string },
): Promise<string> {
  const { code, message } = await failure(connectClient(cluster, options).then(() => 'connected'))
  return `${code} ${message}`
}

/** A certificate of `OWN_CA` that is valid for 100 days. */
export function certified(cluster: SimulatedCluster, changes: Partial<SimCertificate>) {
  const nowMs = cluster.machine(0).ports.clock.wallMs()
  const dates = { validFromMs: nowMs - DAY_MS, validToMs: nowMs + 100 * DAY_MS }
  return simCertifiedKey({ issuer: OWN_CA, commonName: 'a node', names: [], ...dates, ...changes })
}

/** Writes the files of `FILES` on a node's disk. `key` replaces the right key. */
export async function writeFiles(
  cluster: SimulatedCluster,
  index: number,
  changes: Partial<SimCertificate> = {},
  key?: string,
): Promise<void> {
  const { host } = cluster.machine(index)
  const own = certified(cluster, { names: [host], ...changes })
  const texts = { [FILES.tlsCert]: own.cert, [FILES.tlsKey]: key ?? own.key, [FILES.tlsCa]: OWN_CA }
  await writeTexts(cluster, index, texts)
}

export function writeCas(
  cluster: SimulatedCluster,
  index: number,
  cas: readonly string[],
): Promise<void> {
  return writeTexts(cluster, index, { [FILES.tlsCa]: cas.join('\n') })
}

async function writeTexts(cluster: SimulatedCluster, index: number, texts: Record<string, string>) {
  const { ports } = cluster.machine(index)
  await cluster.run(async () => {
    await ports.disk.makeDirectory('/tls')
    for (const [path, text] of Object.entries(texts)) {
      const file = await ports.disk.open(path, 'append')
      await file.truncate(0)
      await file.append([Buffer.from(text)])
      await file.close()
    }
  })
}

/** Writes and reads until `work` is done. Any failed request fails it. */
export async function underLoad(
  cluster: SimulatedCluster,
  client: CassioClient,
  work: () => Promise<void>,
): Promise<void> {
  let isDone = false
  const load = async () => {
    for (let count = 0; !isDone; count += 1) {
      await client.set(`key-${count % 50}`, count)
      expect(await client.get(`key-${count % 50}`)).toBe(count)
      await cluster.simulation.sleep(50)
    }
  }
  const done = work().finally(() => {
    isDone = true
  })
  await cluster.run(Promise.all([load(), done]))
}

/** Stops a node cleanly and starts it with other options. Call it within `run`. */
export async function roll(
  cluster: SimulatedCluster,
  index: number,
  changes: Parameters<SimulatedCluster['restart']>[1],
): Promise<void> {
  await cluster.node(index).close()
  await cluster.restart(index, changes)
  await cluster.simulation.sleep(3_000)
}
