import { KeyedRandom, type Ports, type SimProcess, Simulation } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import {
  CassioError,
  keyHash,
  ReplicaQuorum,
  type SerialAnswer,
  WriteMode,
} from '@cassiopeia/protocol'
import { HybridClock } from '../../../src/base/clock/hybrid-clock'
import type { Stamper } from '../../../src/base/clock/stamper'
import { Counters } from '../../../src/base/common/counters'
import { TurnClock } from '../../../src/base/transport/turn-clock'
import { SerialReplica } from '../../../src/replication/paxos/acceptor/serial-replica'
import { DEFAULT_TUNING } from '../../../src/replication/paxos/common/paxos-tuning'
import type { KeyState } from '../../../src/replication/paxos/operations/advance'
import { type KeyCommand, perform } from '../../../src/replication/paxos/operations/commands'
import { SerialCoordinator } from '../../../src/replication/paxos/proposer/serial-coordinator'
import { KnownCells } from '../../../src/replication/paxos/steps/known-cells'
import type { Acceptor, Step, StepAnswer } from '../../../src/replication/paxos/steps/step'
import {
  type LocalRepairParts,
  LocalRepairPeer,
} from '../../../src/replication/repair/local-repair-peer'
import type { RepairPeer } from '../../../src/replication/repair/repair-calls'
import { LocalReplica } from '../../../src/replication/replica/local-replica'
import { PromiseLog } from '../../../src/replication/replica/promise-log'
import { RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { hashOf, MODEL_BITS, ModelStore } from '../repair/model-store'
import { ChangingRow, type RowNode } from './changing-row'
import { acceptorOf, askOwn } from './steps/steps'

const BITS = MODEL_BITS
const EPOCH_MS = Date.UTC(2025, 0, 1)
const REPLICAS = 3
/** Where replicas are replaced. */
const NODES = 5
const COORDINATORS = 3
const CUT_MS = 700
const MAJORITY = new ReplicaQuorum([{ replicas: 2 ** REPLICAS - 1, required: 2 }])

/** One replica, through its crashes. */
class Replica implements RowNode {
  version = 1
  repairer: LocalRepairPeer | undefined
  private isEmptying = false
  /** Undefined while it is down. */
  peer: SerialReplica | undefined
  local!: LocalReplica
  death!: Promise<never>
  readonly cells = new Map<string, Buffer>()
  private die!: (error: CassioError) => void
  private store: ModelStore | undefined
  private ports: Ports

  constructor(
    readonly name: string,
    private readonly process: SimProcess,
    private readonly random: KeyedRandom,
    private readonly partitions: readonly number[],
  ) {
    this.ports = process.ports
  }

  async start(): Promise<void> {
    const { ports, random } = this
    this.death = new Promise((_, reject) => {
      this.die = reject
    })
    this.death.catch(() => {})
    if (this.isEmptying) this.cells.clear()
    this.isEmptying = false
    await ports.disk.makeDirectory('/data')
    this.store = new ModelStore(this.cells, ports.timers, () =>
      random.below(random.chance(0.1) ? 100 : 6),
    )
    const store = this.store
    this.local = new LocalReplica(store, new RepairCutoffs(2 ** BITS), new Counters(), undefined)
    const log = await PromiseLog.open(ports.disk, '/data/promises', this.local.promises, true)
    this.local.keep = (promise) => log.keep(promise)
    const parts = {
      store,
      local: this.local,
      stamper: { isTooFarAhead: () => false, observe: () => {} } as unknown as Stamper,
      monotonicMs: () => ports.clock.monotonicMs(),
    }
    this.peer = new SerialReplica({ ...parts, log, tuning: { largeCellBytes: 0 } })
    // The rest is not used where replicas change.
    const state = { isIncomplete: (_partition: number) => false }
    const unused = { partitionBits: BITS, counters: new Counters(), state } as LocalRepairParts
    this.repairer = new LocalRepairPeer({ ...unused, ...parts })
  }

  async empty(): Promise<void> {
    const { local, partitions } = this
    this.isEmptying = true
    for (const partition of partitions) local.closed.add(partition)
    await this.store!.sync()
    // It has died meanwhile, and done it when it started.
    if (!this.isEmptying) return
    this.cells.clear()
    this.forgetPromises()
    this.isEmptying = false
    local.closed.clear()
  }

  forgetPromises(): void {
    this.local.promises.forget(new Set(this.partitions))
  }

  async crash(): Promise<void> {
    this.die(new CassioError('CASSIO_CONNECTION', 'died'))
    this.peer = undefined
    this.repairer = undefined
    this.store!.close()
    this.process.powerCut('drop')
    this.ports = this.process.restart()
    await this.start()
  }
}

export interface Call {
  readonly key: string
  readonly command: KeyCommand
  readonly fromMs: number
  /** Infinity while nobody knows. */
  toMs: number
  answer: SerialAnswer | undefined
  error: CassioError | undefined
}

/** Replicas that crash, a network that loses and delays, and several who coordinate the same keys. */
export class SerialWorld {
  readonly calls: Call[] = []
  readonly simulation: Simulation
  readonly random: KeyedRandom
  readonly replicas: Replica[]
  /** Where replicas change each key has its own: else their clocks would soon have met. */
  private readonly coordinators: SerialCoordinator[]
  /** Nothing gets lost any more. */
  steady = false
  /** Undefined: always the same three replicas. */
  readonly row: ChangingRow | undefined
  /** The newest version of the row that each coordinator knows. */
  private readonly known: number[] = []
  /** The time of each coordinator's clock. */
  private readonly clocksMs: (() => number)[] = []
  private tokens = 0

  /** @param moving Keys whose replicas change; undefined: they stay. */
  constructor(
    readonly seed: number,
    private readonly moving?: readonly string[],
  ) {
    this.simulation = new Simulation({ seed, epochMs: EPOCH_MS })
    this.random = new KeyedRandom(seed, 'serial')
    const partitions = [...new Set(moving?.map(partitionOfKey))].sort((a, b) => a - b)
    this.replicas = Array.from({ length: moving === undefined ? REPLICAS : NODES }, (_, i) => {
      const random = new KeyedRandom(seed, 'replica', String(i))
      return new Replica(`r${i}`, this.simulation.process(`r${i}`), random, partitions)
    })
    if (moving !== undefined) {
      const random = new KeyedRandom(seed, 'row')
      const { replicas, simulation } = this
      const over = (seat: number) => this.repairerOver(seat)
      this.row = new ChangingRow(replicas, partitions, simulation, random, over)
    }
    const count = COORDINATORS * (moving?.length ?? 1)
    this.coordinators = Array.from({ length: count }, (_, i) => this.coordinator(i))
  }

  async start(): Promise<void> {
    for (const replica of this.replicas) await replica.start()
  }

  /** Some node is asked; it may take long, or never be answered. */
  async call(key: string, command: KeyCommand, timeoutMs: number): Promise<Call> {
    const call: Call = {
      key,
      command,
      fromMs: this.simulation.nowMs,
      toMs: Number.POSITIVE_INFINITY,
      answer: undefined,
      error: undefined,
    }
    this.calls.push(call)
    const bytes = Buffer.from(key)
    const partition = partitionOfKey(key)
    const own = COORDINATORS * Math.max(0, this.moving?.indexOf(key) ?? 0)
    const index = own + this.random.below(COORDINATORS)
    // A node names an operation by its present time, which is later than a promised ballot.
    const isNamedHere = this.random.chance(0.5)
    const token = this.newToken(isNamedHere ? this.clocksMs[index]!() : undefined)
    const world = this
    const task = {
      get tokens() {
        return world.tokenOf(token)
      },
      isRepeat: false,
      isNamed: !isNamedHere,
      isNamedHere,
      results: new Map(),
      mayRepeat: false,
      comesBack: this.random.chance(this.row === undefined ? 0.3 : 0.7),
      run: (keyState: KeyState, stamp: string) => perform(command, keyState, stamp),
    }
    const coordinator = this.coordinators[index]!
    const deadlineMs = this.simulation.nowMs + timeoutMs
    try {
      call.answer = (await coordinator.run(bytes, partition, task, deadlineMs)) as SerialAnswer
      call.toMs = this.simulation.nowMs
    } catch (error) {
      call.error = error as CassioError
    }
    return call
  }

  newToken(ms: number = EPOCH_MS + Math.floor(this.simulation.nowMs) - 2_000): string {
    this.tokens += 1
    const moment = ms.toString(16)
    return `${moment.padStart(12, '0')}0000${String(this.tokens).padStart(16, '0')}`
  }

  /** What an operation is called in an attempt. */
  tokenOf(token: string): readonly string[] {
    return [token]
  }

  private coordinator(index: number): SerialCoordinator {
    const { simulation, random } = this
    this.known[index] = 1
    const cells = new KnownCells({ ...DEFAULT_TUNING, largeCellBytes: 0 })
    const tag = Buffer.alloc(8, index + 1)
    // Their clocks are as they like.
    const skewMs = this.row === undefined ? random.below(300) - 150 : random.below(4_000) - 1_000
    const clock = new HybridClock(tag, 0, Number.POSITIVE_INFINITY)
    clock.grant(Number.MAX_SAFE_INTEGER)
    const wallMs = () => EPOCH_MS + Math.floor(simulation.nowMs) + skewMs
    this.clocksMs[index] = () => Math.max(clock.frontMs, wallMs())
    return new SerialCoordinator({
      // Safety must not depend on this answer.
      isPromised: () => true,
      acceptors: (partition) => {
        // Most hear of a change before they are refused for it.
        if (this.row !== undefined && random.chance(0.7)) this.known[index] = this.row.version
        const version = this.known[index]!
        const { seats, quorum } = this.row?.acceptorsAt(version) ?? UNCHANGED
        const replicas = seats.map((seat) => this.over(seat, index))
        const onMissed = (at: number, cell: Buffer) => void this.hint(seats[at]!, partition, cell)
        return { epoch: version, version, partition, replicas, quorum, known: cells, onMissed }
      },
      stamper: {
        refusal: () => undefined,
        servingRefusal: undefined,
        stamp: (target, at) => clock.next(wallMs(), target, at),
        whenReady: () => {},
        isTooFarAhead: () => false,
        observe: (stamps, at) => clock.observe(stamps, at),
      },
      timers: {
        after: (ms, run) => {
          let isOver = false
          simulation.at(simulation.nowMs + ms, () => {
            if (!isOver) run()
          })
          return {
            cancel: () => {
              isOver = true
            },
          }
        },
        soon: (run) => simulation.at(simulation.nowMs, run),
      } as Ports['timers'],
      random,
      time: {
        get nowMs() {
          return simulation.nowMs
        },
        refresh: () => simulation.nowMs,
      },
      turnClock: new TurnClock(
        { soon: (run) => simulation.at(simulation.nowMs, run) } as Ports['timers'],
        { refresh: () => simulation.nowMs },
      ),
      wallMs: () => EPOCH_MS + simulation.nowMs,
    })
  }

  /** A replica over a network that takes its time, and loses calls and answers. */
  private over(seat: number, coordinator: number): Acceptor {
    const replica = this.replicas[seat]!
    const call = async (step: Step) => {
      try {
        const loss = this.isCut(seat, coordinator) ? 1 : 0.02
        const serve = () => replica.peer && askOwn(replica.peer, step)
        return (await this.ask(seat, step, serve, loss)) as StepAnswer
      } catch (error) {
        const isStale = (error as CassioError).code === 'CASSIO_STALE_MAP'
        if (isStale) this.known[coordinator] = Math.max(this.known[coordinator]!, replica.version)
        throw error
      }
    }
    return acceptorOf(`r${seat}`, { prepare: call, accept: call, change: call, look: call })
  }

  /** Where replicas change a coordinator and a replica do not reach each other now and then. */
  private isCut(seat: number, coordinator: number): boolean {
    if (this.row === undefined) return false
    const spell = Math.floor(this.simulation.nowMs / CUT_MS)
    return new KeyedRandom(this.seed, 'cut', `${seat} ${coordinator} ${spell}`).chance(0.4)
  }

  /** The same for its side of comparisons, of which nothing is lost: they are to end soon. */
  private repairerOver(seat: number): RepairPeer {
    const call = (name: keyof RepairPeer) => (params: never) =>
      this.ask(seat, params, () => this.replicas[seat]!.repairer?.[name](params), 0)
    const names = ['list', 'fetch', 'apply', 'promises', 'promise'] as const
    return Object.fromEntries(names.map((name) => [name, call(name)])) as unknown as RepairPeer
  }

  private async ask(
    seat: number,
    { epoch }: { readonly epoch: number },
    serve: () => Promise<unknown> | undefined,
    loss: number,
  ): Promise<unknown> {
    const replica = this.replicas[seat]!
    const travel = () => this.simulation.sleep(this.random.below(this.random.chance(0.05) ? 80 : 5))
    const lose = async () => {
      if (this.steady || !this.random.chance(loss)) return
      await this.simulation.sleep(200)
      throw new CassioError('CASSIO_TIMEOUT', 'lost')
    }
    await travel()
    await lose()
    const { death, peer } = replica
    if (peer === undefined) throw new CassioError('CASSIO_CONNECTION', 'down')
    await this.row?.reach(seat, epoch)
    const answer = await Promise.race([serve()!, death])
    await travel()
    await lose()
    return answer
  }

  /** What a replica may have missed comes to it later, if it still is one. */
  private async hint(seat: number, partition: number, cell: Buffer): Promise<void> {
    if (this.row === undefined) return
    await this.simulation.sleep(this.random.below(300))
    const { peer, local, version } = this.replicas[seat]!
    if (peer === undefined || !this.row.rowAt(version).targets.includes(seat)) return
    const sink = { onWritten: () => {}, onWriteFailed: () => {} }
    local.write(WriteMode.hint, cell, 0, partition, hashOf(cell), sink, 0)
  }
}

const UNCHANGED = { seats: [0, 1, 2], quorum: MAJORITY }

export function partitionOfKey(key: string): number {
  const bytes = Buffer.from(key)
  return partitionOf(keyHash(bytes, 0, bytes.length), BITS)
}
