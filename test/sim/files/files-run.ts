import { createHash } from 'node:crypto'
import { CassioClient } from '@cassiopeia/client'
import type { KeyedRandom, Ports } from '@cassiopeia/env'
import { Files } from '@cassiopeia/files'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { ClientFileStore } from '../../../packages/client/src/files/client-file-store'
import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import { ReplicaFileStore } from '../../../packages/server/src/services/files/node-file-store'
import { byTier } from '../../tiers'
import { replace } from '../planted/planted-bug'
import { rot } from '../rot'
import { BUCKET_TUNING, BucketRun } from './bucket-run'
import { type HttpAnswer, httpCall } from './http-call'

const NODES = 3
const WORKERS = 4
const CHAOS_MS = byTier(6_000, 10_000)
/** Bits flip on this node alone: what two of three have is not lost. */
const ROTTEN = 2
const SIZES = [0, 900, 4_096, 5_000, 40_000, 90_001]
/** Each replica waits 10 s longer than the one before until it ends an abandoned lock. */
const ABANDONED_MS_MAX = 40_000
const DAY_MS = 86_400_000
/** Keys of which none may be left without a file. */
const PARTS = { c: 'a chunk', l: 'a list of chunks', t: 'a tail' }

/** What is known of one file by those who have put and deleted it. */
interface Known {
  readonly bytes: Buffer
  readonly key: string
  /** Puts that were acknowledged, and all that may have counted. */
  acked: number
  tried: number
  /** Deletions that were acknowledged, and all that may have counted. */
  deleted: number
  deletesTried: number
}

export interface FilesRun {
  readonly puts: number
  readonly reads: number
  /** Answers that were cut off, and said so. */
  readonly cuts: number
  readonly resumed: number
  /** Parts that one replica gave wrong. */
  readonly mended: number
  /** Requests for objects, by movers and readers. */
  readonly fetched: number
}

/**
 * Files go in and out by the SDK and by HTTP, of which some are cut off, while nodes die, lose power and links, and bits flip on
 * a disk. Never may a whole answer differ from what was uploaded. Afterwards each file that was acknowledged, and not deleted,
 * is whole at every node, and nothing is left of the others.
 *
 * @param hasBucket Files also move to a bucket that has faults, and back.
 * @throws Error that says what is wrong.
 */
export async function runFiles(seed: number, hasBucket = false): Promise<FilesRun> {
  const cluster = await startCluster({
    nodes: NODES,
    simulated: true,
    seed: `files ${seed}`,
    tuning: hasBucket ? BUCKET_TUNING : undefined,
    node: {
      valueBytesMax: 4_096,
      partitionBits: 10,
      memtableBytes: 64 * 1024,
      memoryBytesMax: 4 * 1024 * 1024,
    },
  })
  const random = cluster.simulation.random('files')
  let mended = 0
  const onDamage = () => {
    mended += 1
  }
  const stores = [ReplicaFileStore, ClientFileStore]
  const endDamage = stores.map((store) => damageReads(store, random, onDamage))
  try {
    const bucket = hasBucket ? new BucketRun(cluster, random) : undefined
    const counts = await new Run(cluster, random, bucket).run()
    return { ...counts, mended, fetched: bucket?.fetched ?? 0 }
  } finally {
    for (const end of endDamage) end()
    await cluster.close()
  }
}

/** Now and then a bit flips on the way, behind all checksums of disks and frames. @returns what ends it. */
function damageReads(
  store: { readonly prototype: object },
  random: KeyedRandom,
  onDamage: () => void,
): () => void {
  return replace(store, 'read', (read) => {
    return async function (this: unknown, key: Buffer, asked: string) {
      const found: Buffer | undefined = await read.call(this, key, asked)
      const isHit = asked === 'one' && found !== undefined && random.chance(0.01)
      if (!isHit || found.length === 0) return found
      onDamage()
      const damaged = Buffer.from(found)
      damaged[random.below(found.length)]! ^= 1
      return damaged
    }
  })
}

class Run {
  private readonly files: readonly Known[]
  private readonly counts = { puts: 0, reads: 0, cuts: 0, resumed: 0 }
  private isOver = false

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly random: KeyedRandom,
    private readonly bucket: BucketRun | undefined,
  ) {
    this.files = SIZES.map((size) => {
      const bytes = Buffer.from(Array.from({ length: size }, () => random.below(256)))
      const key = createHash('sha256').update(bytes).digest('hex')
      return { bytes, key, acked: 0, tried: 0, deleted: 0, deletesTried: 0 }
    })
  }

  async run(): Promise<Omit<FilesRun, 'mended' | 'fetched'>> {
    const { cluster } = this
    await this.bucket?.moveOn()
    const workers = Array.from({ length: WORKERS }, (_, i) => this.worker(i))
    // A failure is told when time has passed for all.
    const done = cluster.run(Promise.allSettled(workers))
    await this.faults()
    if (this.bucket !== undefined) {
      await this.bucket.moveOn()
      await this.faults()
    }
    this.isOver = true
    for (const worker of await done) if (worker.status === 'rejected') throw worker.reason
    await this.judge()
    return this.counts
  }

  private async faults(): Promise<void> {
    const { cluster, random } = this
    const endMs = cluster.simulation.nowMs + (this.bucket === undefined ? CHAOS_MS : CHAOS_MS / 2)
    while (cluster.simulation.nowMs < endMs) {
      await cluster.advance(200 + random.below(800))
      this.bucket?.drawFaults()
      const victim = random.below(NODES)
      const kind = random.below(5)
      if (kind === 0) cluster.kill(victim)
      else if (kind === 1) cluster.powerCut(victim)
      else if (kind === 2) cluster.pause(victim)
      else if (kind === 3)
        cluster.partition([[victim], [0, 1, 2].filter((each) => each !== victim)])
      else rot(cluster.machine(ROTTEN).disk, 'tables', [random.unit(), random.unit()])
      await cluster.advance(300 + random.below(1_500))
      if (kind === 2) cluster.resume(victim)
      if (kind === 3) cluster.heal()
      if (!cluster.isRunning(victim))
        await cluster.run(cluster.restart(victim, this.bucket?.options))
    }
    this.bucket?.heal()
    await cluster.advance(this.bucket === undefined ? 5_000 : 2_000)
  }

  private async worker(index: number): Promise<void> {
    const { cluster, random } = this
    const ports = cluster.clientPorts(`worker ${index}`)
    const pause = (ms: number) => new Promise<void>((resolve) => ports.timers.after(ms, resolve))
    const { contactPoints } = cluster
    const client = new CassioClient({ contactPoints, ports, timeoutMs: 1_000 })
    await client.connect()
    while (!this.isOver) {
      await pause(random.below(300))
      const file = this.files[random.below(this.files.length)]!
      const address = contactPoints[random.below(NODES)]!
      const draw = random.unit()
      if (draw < 0.15) await this.putBySdk(client, file)
      else if (draw < 0.25) await this.postOnce(ports, address, file)
      else if (draw < 0.4) await this.uploadInParts(ports, file)
      else if (draw < 0.5) await this.delete(client, file)
      else if (draw < 0.65) await this.getBySdk(client, file)
      else await this.getByHttp(ports, address, file)
    }
    await client.disconnect()
  }

  /** Under one name until it has succeeded, so it counts once. */
  private async putBySdk(client: CassioClient, file: Known): Promise<void> {
    const upload = Buffer.from(Array.from({ length: 16 }, () => this.random.below(256)))
    file.tried += 1
    for (let attempt = 0; attempt < 4; attempt += 1) {
      const options = { upload: upload.toString('hex') }
      const stored = await client.files.put(file.bytes, options).catch(() => undefined)
      if (attempt > 0) this.counts.resumed += 1
      if (stored === undefined) continue
      this.acknowledge(file, stored.key)
      return
    }
  }

  private async postOnce(ports: Ports, address: string, file: Known): Promise<void> {
    file.tried += 1
    const { bytes: body } = file
    const answer = await httpCall(ports, address, { method: 'POST', path: '/v1/files', body })
    if (answer?.status === 200 || answer?.status === 201) {
      this.acknowledge(file, JSON.parse(String(answer.body)).key)
    }
  }

  /** As a client of tus, which loses its connection now and then, and asks another node. */
  private async uploadInParts(ports: Ports, file: Known): Promise<void> {
    const { random, cluster } = this
    const size = file.bytes.length
    const node = () => cluster.contactPoints[random.below(NODES)]!
    const begun = await httpCall(ports, node(), {
      ...{ method: 'POST', path: '/v1/uploads', headers: { 'Upload-Length': size } },
    })
    if (begun?.status !== 201) return
    const path = begun.headers.location!
    file.tried += 1
    for (let attempt = 0; attempt < 8; attempt += 1) {
      const look = await httpCall(ports, node(), { method: 'GET', path })
      if (look?.status !== 200 || !look.isWhole) continue
      const { offset, key } = JSON.parse(String(look.body))
      if (key !== undefined) {
        this.acknowledge(file, key)
        return
      }
      const body = file.bytes.subarray(offset)
      const type = 'application/offset+octet-stream'
      const sent = await httpCall(ports, node(), {
        ...{ method: 'PATCH', path, body },
        headers: { 'Upload-Offset': offset, 'Content-Type': type },
        ...(random.chance(0.5) && { cutAfter: random.below(body.length + 1) }),
      })
      if (offset > 0) this.counts.resumed += 1
      if (sent?.status === 204 && sent.headers['cassio-key'] !== undefined) {
        this.acknowledge(file, sent.headers['cassio-key'])
        return
      }
    }
  }

  private acknowledge(file: Known, key: string): void {
    if (key !== file.key) throw new Error(`stored ${file.bytes.length} bytes under a wrong key`)
    file.acked += 1
    this.counts.puts += 1
  }

  private async delete(client: CassioClient, file: Known): Promise<void> {
    file.deletesTried += 1
    const left = await client.files.delete(file.key).catch(() => undefined)
    if (left !== undefined) file.deleted += 1
  }

  private async getBySdk(client: CassioClient, file: Known): Promise<void> {
    const { size, start, end } = this.range(file)
    const parts: Buffer[] = []
    try {
      const found = await client.files.get(file.key, { start, end })
      if (found === undefined) return
      for await (const part of found.content) parts.push(part)
    } catch {
      // Not whole, and said so.
      return
    }
    this.compare(file, Buffer.concat(parts), start, Math.min(end, size), 'the SDK')
  }

  private async getByHttp(ports: Ports, address: string, file: Known): Promise<void> {
    const { size, start, end } = this.range(file)
    const isPart = start > 0 && end > start && start < size
    const headers = isPart ? { Range: `bytes=${start}-${end - 1}` } : {}
    const path = `/v1/files/${file.key}`
    const answer = await httpCall(ports, address, { method: 'GET', path, headers })
    if (answer === undefined || answer.status > 206) return
    if (!answer.isWhole) {
      this.counts.cuts += 1
      return
    }
    this.compare(
      file,
      answer.body,
      isPart ? start : 0,
      isPart ? Math.min(end, size) : size,
      address,
    )
  }

  private range({ bytes: { length: size } }: Known) {
    const { random } = this
    const start = random.chance(0.5) ? 0 : random.below(size + 1)
    return { size, start, end: start + random.below(size - start + 1) + 1 }
  }

  private compare(file: Known, got: Buffer, start: number, end: number, who: string): void {
    this.counts.reads += 1
    if (got.equals(file.bytes.subarray(start, end))) return
    const what = `bytes ${start} to ${end} of a file of ${file.bytes.length}`
    throw new Error(`${who} gave ${what} wrong: ${got.length} bytes, and called them whole`)
  }

  /** After all faults: what there is, and what is not. */
  private async judge(): Promise<void> {
    const { cluster } = this
    const ports = cluster.clientPorts('judge')
    const { contactPoints } = cluster
    const client = new CassioClient({ contactPoints, ports, timeoutMs: 10_000 })
    await cluster.run(client.connect())
    for (const file of this.files) {
      const found = await cluster.run(client.files.info(file.key))
      const least = file.acked - file.deletesTried
      const most = file.tried - file.deleted
      const references = found?.references ?? 0
      if (references < least || references > most) {
        const counts = `${least} to ${most} uploads`
        throw new Error(`a file of ${file.bytes.length} bytes has ${references}, not ${counts}`)
      }
      if (found === undefined) continue
      for (const address of contactPoints) {
        const call = { method: 'GET', path: `/v1/files/${file.key}` }
        const answer = await cluster.run(httpCall(ports, address, call))
        checkWhole(answer, file, address)
      }
    }
    await this.checkLeftovers(client, ports)
    await this.bucket?.checkSettled(client)
    await cluster.run(client.disconnect())
  }

  /** A day later nothing may be left but what belongs to a file. */
  private async checkLeftovers(client: CassioClient, ports: Ports): Promise<void> {
    const { cluster } = this
    // A scan does not wait for the transaction of a node that was killed. Replicas end it later.
    const isUnlocked = (node: number) =>
      [...partsOf(cluster, node).local.promises.all()].every(({ isLocked }) => isLocked !== true)
    await cluster.simulation.runUntil(() => [0, 1, 2].every(isUnlocked), ABANDONED_MS_MAX)
    // The compiler takes the package's sources for another one.
    const store = new ClientFileStore(client as never, { ports, valueBytesMax: 4_096 })
    store.wallMs = () => ports.clock.wallMs() + 2 * DAY_MS
    const files = new Files(store)
    const look = async () => {
      await files.sweep()
      const uploads = new Set<string>()
      for await (const { record } of files.list()) uploads.add(record.upload.toString('hex'))
      for (const [letter, what] of Object.entries(PARTS)) {
        const prefix = Buffer.from(`\xff\0cassiopeia-files\0${letter}`, 'latin1')
        for await (const key of client.keys({ prefix, keyEncoding: 'buffer' })) {
          const upload = key.toString('hex', prefix.length, prefix.length + 16)
          if (!uploads.has(upload)) throw new Error(`${what} is left of upload ${upload}`)
        }
      }
    }
    await cluster.run(look())
  }
}

function checkWhole(answer: HttpAnswer | undefined, file: Known, address: string): void {
  const isRight = answer?.status === 200 && answer.isWhole && answer.body.equals(file.bytes)
  if (isRight) return
  const what = `a file of ${file.bytes.length} bytes that was acknowledged`
  const said = answer?.status === 200 ? `${answer.body.length} bytes` : String(answer?.body)
  throw new Error(`${address} does not give ${what}, but ${answer?.status} with ${said}`)
}
