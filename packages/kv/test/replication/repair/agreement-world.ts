import { KeyedRandom, type SimProcess, Simulation } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import {
  CassioError,
  CELL_STAMP_AT,
  compareStamps,
  isTombstone,
  keyHash,
  type RepairPrepare,
  ReplicaOutcome,
  STAMP_BYTES,
  stampMs,
  WriteMode,
} from '@cassiopeia/protocol'
import type { Stamper } from '../../../src/base/clock/stamper'
import { Counters } from '../../../src/base/common/counters'
import { LocalRepairPeer } from '../../../src/replication/repair/local-repair-peer'
import type { Participant, RepairPeer } from '../../../src/replication/repair/repair-calls'
import { DEFAULT_LIMITS, type RepairLimits } from '../../../src/replication/repair/repair-limits'
import { RepairSession } from '../../../src/replication/repair/repair-session'
import { RepairState } from '../../../src/replication/repair/repair-state'
import { LocalReplica } from '../../../src/replication/replica/local-replica'
import { RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { makeCell } from './cells'
import { hashOf, ModelStore } from './model-store'

const BITS = 10
const REPLICAS = 3
const LAG_MS = 60
const RUN_MS = 4_000
const EPOCH_MS = Date.UTC(2025, 0, 1)
const PARTITION = partitionOf(keyHash(Buffer.from('k'), 0, 1), BITS)

/** Keys of one partition. */
const KEYS = (() => {
  const keys: string[] = []
  for (let i = 0; keys.length < 12; i += 1) {
    const key = Buffer.from(`k${i}`)
    if (partitionOf(keyHash(key, 0, key.length), BITS) === PARTITION) keys.push(key.toString())
  }
  return keys
})()

/** One replica, through its crashes. */
class Replica {
  generation = 0
  readonly counters = new Counters()
  local!: LocalReplica
  /** Undefined while it is down. */
  peer: LocalRepairPeer | undefined
  /** Rejects when it dies. */
  death!: Promise<never>
  private die!: (error: CassioError) => void
  private store: ModelStore | undefined
  private state: RepairState | undefined
  private readonly cells = new Map<string, Buffer>()

  constructor(
    readonly name: string,
    private readonly process: SimProcess,
    private readonly random: KeyedRandom,
    private readonly limits: RepairLimits,
  ) {}

  async start(): Promise<void> {
    const { process, counters, random } = this
    const ports = this.generation === 0 ? process.ports : process.restart()
    this.generation += 1
    this.death = new Promise((_, reject) => {
      this.die = reject
    })
    this.death.catch(() => {})
    await ports.disk.makeDirectory('/data')
    const cutoffs = new RepairCutoffs(2 ** BITS)
    const state = await RepairState.open(ports.disk, '/data/repair', cutoffs)
    const store = new ModelStore(this.cells, ports.timers, () =>
      random.below(random.chance(0.1) ? 150 : 10),
    )
    this.store = store
    this.state = state
    state.settled = () => store.settled()
    this.local = new LocalReplica(store, cutoffs, counters, undefined)
    this.peer = new LocalRepairPeer({
      store: store,
      local: this.local,
      state,
      notifier: { moved: () => {} },
      stamper: {
        isTooFarAhead: () => false,
        mayClose: () => true,
        observe: () => {},
      } as unknown as Stamper,
      counters,
      partitionBits: BITS,
      limits: this.limits,
      generation: this.generation,
      wallMs: () => ports.clock.wallMs(),
      monotonicMs: () => ports.clock.monotonicMs(),
    })
  }

  async crash(): Promise<void> {
    if (this.peer === undefined) return
    this.die(new CassioError('CASSIO_CONNECTION', 'died'))
    this.peer = undefined
    this.store!.close()
    this.process.kill()
    await this.start()
  }

  newest(key: string): Buffer | undefined {
    return this.cells.get(key)
  }

  forget(): void {
    this.store!.forget(stampMs(Buffer.from(this.state!.proofs()), PARTITION * STAMP_BYTES))
  }

  /**
   * Resolves to whether the cell counts as stored: it is here, a newer one is, or it is proven. Never
   * resolves when the replica dies before.
   */
  write(mode: WriteMode, cell: Buffer): Promise<boolean> {
    return new Promise((resolve) => {
      const sink = { onWritten: () => resolve(true), onWriteFailed: () => resolve(false) }
      const outcome = this.local.write(mode, cell, 0, PARTITION, hashOf(cell), sink, 0)
      if (outcome !== undefined) resolve(outcome === ReplicaOutcome.proven)
    })
  }
}

export type Kind = 'partial' | 'full'

/** The kinds of sessions in a run. */
const MIXES: readonly (readonly Kind[])[] = [['partial'], ['full'], ['partial', 'full']]

/**
 * Three replicas of one partition, writes that come late, hints that come later, reads that
 * write back, purges, crashes, and sessions that compare them, two leaders at a time. Keys are
 * overwritten between two replicas' digests. Harsher than the real thing: no message has a deadline.
 */
export class AgreementWorld {
  readonly violations: string[] = []
  verified = 0
  forgotten = 0
  private readonly simulation: Simulation
  private readonly random: KeyedRandom
  private readonly replicas: Replica[]
  /** The newest version of each key that was acknowledged, or returned by a read. */
  private readonly acknowledged = new Map<string, Buffer>()
  /** The newest tombstone of each key that anybody was asked to write. */
  private readonly deletions = new Map<string, Buffer>()
  private over = false
  private stamps = 0
  private readonly limits: RepairLimits

  constructor(
    readonly seed: number,
    private readonly kinds: readonly Kind[] = MIXES[seed % MIXES.length]!,
  ) {
    this.simulation = new Simulation({ seed, epochMs: EPOCH_MS })
    this.random = new KeyedRandom(seed, 'agreement')
    const small = { pageCells: 3 + this.random.below(6), messageBytes: 50 + this.random.below(200) }
    this.limits = this.random.chance(0.5) ? DEFAULT_LIMITS : { ...DEFAULT_LIMITS, ...small }
    this.replicas = Array.from({ length: REPLICAS }, (_, i) => {
      const random = new KeyedRandom(seed, 'replica', String(i))
      return new Replica(`r${i}`, this.simulation.process(`r${i}`), random, this.limits)
    })
  }

  async run(): Promise<void> {
    await this.simulation.run(async () => {
      for (const replica of this.replicas) await replica.start()
      const loops = [
        this.loop(70, () => void this.put()),
        this.loop(70, () => void this.put()),
        this.loop(20, () => void this.readRepair()),
        this.loop(300, () => void this.overwriteWhileRead()),
        this.loop(15, () => this.forget()),
        this.loop(15, () => this.check()),
        this.loop(700, () => this.pick().crash()),
        this.loop(15, () => this.compare(this.pick())),
        this.loop(40, () => this.compare(this.pick())),
      ]
      await this.sleep(RUN_MS)
      this.over = true
      await Promise.all(loops)
      // What is on its way arrives.
      await this.sleep(6_000)
      await this.settle()
    })
  }

  private async settle(): Promise<void> {
    for (let attempt = 0; attempt < 10; attempt += 1) {
      await this.compare(this.replicas[0]!, true, this.kinds[0])
      await this.sleep(50)
      for (const replica of this.replicas) replica.forget()
    }
    this.check()
    for (const key of KEYS) {
      const versions = this.replicas.map((replica) => replica.newest(key)?.toString('hex') ?? '-')
      if (new Set(versions).size > 1) this.violations.push(`${key} differs: ${versions.join(' ')}`)
    }
    await this.compare(this.replicas[0]!, true, 'full')
    for (const { name, counters } of this.replicas) {
      if (counters.cellsRestored > 0) this.violations.push(`a full comparison has mended ${name}`)
    }
  }

  /** A new version. Clients give some of the stamps, and give the same one again and again. */
  private version(key: string, dead: boolean, clients = false): Buffer {
    this.stamps += 1
    const nowMs = this.wallMs
    const stamp = clients
      ? { ms: nowMs - (nowMs % 50) }
      : { ms: nowMs - this.random.below(30), counter: this.stamps }
    const cell = makeCell(key, { ...stamp, dead, clients, value: `${this.stamps}` })
    const deletion = this.deletions.get(key)
    if (dead && (deletion === undefined || isNewer(cell, deletion))) this.deletions.set(key, cell)
    return cell
  }

  private async put(): Promise<void> {
    const { random } = this
    const key = KEYS[random.below(KEYS.length)]!
    const isDead = random.chance(0.6)
    if (isDead || random.chance(0.7)) this.send(key, this.version(key, isDead))
    else for (let i = 0; i < 2; i += 1) this.send(key, this.version(key, false, true))
  }

  /** A value reaches one replica. A read finds it there, and it is overwritten just there. */
  private async overwriteWhileRead(): Promise<void> {
    const key = KEYS[this.random.below(KEYS.length)]!
    const replica = this.pick()
    await replica.write(WriteMode.write, this.version(key, false))
    void this.readRepair(key, replica)
    // Its writer's clock is ahead, so it stays above the cutoffs for a while.
    await replica.write(WriteMode.write, this.valueAt(key, this.wallMs + 300))
  }

  /** The replica restarts between its digest and `prepare`, and takes a hint that was fenced out. */
  private async restartBeforePrepare(replica: Replica, cutoffMs: number): Promise<void> {
    await replica.crash()
    const key = KEYS[this.random.below(KEYS.length)]!
    void replica.write(WriteMode.hint, this.valueAt(key, cutoffMs))
  }

  private valueAt(key: string, ms: number): Buffer {
    this.stamps += 1
    return makeCell(key, { ms, counter: this.stamps, value: `${this.stamps}` })
  }

  private get wallMs(): number {
    return EPOCH_MS + Math.floor(this.simulation.nowMs)
  }

  /** A write reaches this replica just before its digest, and perhaps after those of the others. */
  private overwriteAt(replica: Replica): void {
    const key = KEYS[this.random.below(KEYS.length)]!
    const cell = this.version(key, this.random.chance(0.6))
    void replica.write(WriteMode.write, cell)
    this.send(key, cell)
  }

  private send(key: string, cell: Buffer): void {
    let held = 0
    for (const replica of this.replicas) {
      void this.deliver(replica, cell).then((isHeld) => {
        if (!isHeld) return
        held += 1
        if (held === 2) this.acknowledge(key, cell)
      })
    }
  }

  /** To one replica: soon, late, or as a hint. */
  private async deliver(replica: Replica, cell: Buffer): Promise<boolean> {
    const { random } = this
    if (random.chance(0.75)) {
      await this.sleep(random.chance(0.8) ? random.below(20) : random.below(800))
      return replica.write(WriteMode.write, cell)
    }
    await this.sleep(200 + random.below(4_000))
    // Never an acknowledgement.
    if (random.chance(0.8)) await replica.write(WriteMode.hint, cell)
    return false
  }

  private acknowledge(key: string, cell: Buffer): void {
    const known = this.acknowledged.get(key)
    if (known === undefined || isNewer(cell, known)) this.acknowledged.set(key, cell)
  }

  /** A read returns a cell once a second replica has it too. */
  private async readRepair(
    key = KEYS[this.random.below(KEYS.length)]!,
    source = this.pick(),
  ): Promise<void> {
    const cell = source.newest(key)
    if (cell === undefined) return
    await this.sleep(this.random.below(600))
    const target = this.pick()
    const isHeld = await target.write(WriteMode.repair, cell)
    if (isHeld && target !== source) this.acknowledge(key, cell)
  }

  private forget(): void {
    const count = () => this.replicas.reduce((sum, each) => sum + countKeys(each), 0)
    const before = count()
    for (const replica of this.replicas) if (this.random.chance(0.5)) replica.forget()
    this.forgotten += before - count()
  }

  private async compare(
    leader: Replica,
    steady = false,
    kind = this.kinds[this.random.below(this.kinds.length)],
  ): Promise<void> {
    const { generation } = leader
    const others = this.replicas.filter((replica) => replica !== leader)
    const isAlive = () => leader.generation === generation
    const plan = {
      epoch: 1,
      partitions: [PARTITION],
      others: [others.map((other) => this.participant(other, isAlive, steady))],
      complete: true,
      cutoffMs: this.wallMs - LAG_MS,
      paged: { isFullDue: () => kind === 'full' },
    }
    const own = this.participant(leader, isAlive, true)
    const watch = { onDiffered: () => {}, onCopied: () => {} }
    const [outcome] = await new RepairSession(own, plan, watch, this.limits).run()
    if (outcome!.state === 'verified') this.verified += 1
  }

  /** A replica over a network that takes its time, and loses calls and answers. */
  private participant({ name }: Replica, isAlive: () => boolean, steady: boolean): Participant {
    const replica = this.replicas.find((each) => each.name === name)!
    const lose = (share: number) => {
      if (!isAlive() || (!steady && this.random.chance(share))) {
        throw new CassioError('CASSIO_CONNECTION', 'lost')
      }
    }
    const call = async (name: keyof RepairPeer, params: never) => {
      await this.sleep(this.random.below(steady ? 3 : 8))
      lose(0.01)
      if (name === 'prepare' && !steady && !this.over && this.random.chance(0.03)) {
        await this.restartBeforePrepare(replica, (params as RepairPrepare).cutoffMs)
      }
      const { death, peer: answering } = replica
      if (answering === undefined) throw new CassioError('CASSIO_CONNECTION', 'down')
      if (name === 'page' && !this.over && this.random.chance(0.05)) this.overwriteAt(replica)
      const method = answering[name] as (params: never) => Promise<unknown>
      const answer = await Promise.race([method.call(answering, params), death])
      await Promise.race([this.sleep(this.random.below(steady ? 3 : 8)), death])
      lose(0.01)
      return answer
    }
    const methods = ['begin', 'page', 'restore', 'fetch', 'apply', 'prepare', 'commit'] as const
    const peer = Object.fromEntries(
      methods.map((method) => [method, (params: never) => call(method, params)]),
    )
    return { name, peer: peer as unknown as RepairPeer }
  }

  /** Any two replicas know of every acknowledged version, or of a newer one, or that it was deleted. */
  private check(): void {
    for (const [key, last] of this.acknowledged) {
      for (const [a, b] of [
        [0, 1],
        [0, 2],
        [1, 2],
      ] as const) {
        const versions = [this.replicas[a]!.newest(key), this.replicas[b]!.newest(key)]
        const [newest] = versions
          .filter((version) => version !== undefined)
          .sort((x, y) => compareStamps(y, CELL_STAMP_AT, x, CELL_STAMP_AT))
        const deletion = this.deletions.get(key)
        const isFine =
          newest === undefined
            ? deletion !== undefined && !isNewer(last, deletion)
            : !isNewer(last, newest)
        if (isFine) continue
        const what = isTombstone(last, 0) ? 'has come back' : 'is lost'
        this.violations.push(`${key} ${what} at ${this.simulation.nowMs.toFixed(1)} ms`)
      }
    }
  }

  private pick(): Replica {
    return this.replicas[this.random.below(this.replicas.length)]!
  }

  private async loop(meanMs: number, act: () => unknown): Promise<void> {
    const { random } = this
    while (!this.over) {
      await this.sleep(random.between(0, 2 * meanMs))
      if (!this.over) await act()
    }
  }

  private sleep(ms: number): Promise<void> {
    return this.simulation.sleep(ms)
  }
}

function isNewer(a: Buffer, b: Buffer): boolean {
  return compareStamps(a, CELL_STAMP_AT, b, CELL_STAMP_AT) > 0
}

function countKeys(replica: Replica): number {
  return KEYS.filter((key) => replica.newest(key) !== undefined).length
}
