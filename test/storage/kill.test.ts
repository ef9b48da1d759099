import { readdirSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { setTimeout as pause } from 'node:timers/promises'
import { Cleanup, seededRandom } from '../integration/world'
import { amount } from '../seed'
import { byTier, IS_DEEP } from '../tiers'
import { startScript, whenSaid } from './children'
import { drawRound, type KillPlan, LAST_ROUND } from './kill-plan'
import { type GivenWrite, WriteHistory } from './write-history'

/** Kills, each while something is under way. */
const KILLS = amount(byTier(3, 60))
const KEYS = 1_000
/** Far above what a round takes on a slow machine. */
const ROUND_MS_MAX = 10_000

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** What the copy that a process made, or was making, may hold. */
interface Copy {
  readonly directory: string
  readonly history: WriteHistory
  isWhole: boolean
}

/** The processes of a test, one after the other over one directory, and what they have told. */
class KillRun {
  nextSequence = 1
  copy: Copy | undefined
  readonly faults: string[] = []
  readonly counts = new Map<string, number>()
  private readonly history = new WriteHistory()
  private found = new Map<string, number>()
  private foundIn: 'state' | 'copy' = 'state'

  get kills(): number {
    return this.counts.get('kills') ?? 0
  }

  /** Starts a process, kills it as planned, and checks what it has said. */
  async round(plan: KillPlan): Promise<void> {
    const child = startScript('kill-child.js', plan, cleanup)
    await whenSaid(child, `p ${plan.phase}`)
    if (plan.phase !== 'end') {
      await pause(plan.killAfterMs)
      await child.kill()
    }
    const { signal, code, stdout, stderr } = await child.exited
    if (signal === 'SIGKILL') {
      this.count('kills')
      this.count(`killed in ${plan.phase}`)
    } else if (code !== 0) this.faults.push(`it ended by itself: ${code ?? signal}`)
    if (stderr !== '') this.faults.push(`it complained: ${stderr}`)
    // A line that was cut short told of what did not happen any more.
    for (const line of stdout.split('\n').slice(0, -1)) await this.hear(line, plan)
  }

  private async hear(line: string, plan: KillPlan): Promise<void> {
    const [word, ...rest] = line.split(' ')
    if (word === 'g') this.heardGiven(rest)
    else if (word === 'a') this.heardAcknowledged(Number(rest[0]))
    else if (word === 'k') this.found.set(rest[0]!, Number(rest[1]))
    else if (word === 'state' || word === 'copy') {
      this.found = new Map()
      this.foundIn = word
    } else if (word === 'end') await this.heardFound(JSON.parse(rest.join(' ')))
    else if (word === 'refused') await this.heardRefused(line)
    else if (line === 'p snapshot') {
      const directory = plan.copyToMake
      this.copy = { directory, history: this.history.fork(), isWhole: false }
    } else if (line === 'd snapshot') this.copy!.isWhole = true
    else if (word === 'bad') this.faults.push(line)
    else if (word === 'd') this.count(`done: ${rest[0]}`)
  }

  private heardGiven([sequence, ...operations]: readonly string[]): void {
    const of = (sign: string) => operations.filter((each) => each[0] === sign)
    const write: GivenWrite = {
      sequence: Number(sequence),
      sets: of('+').map((each) => each.slice(1)),
      removes: of('-').map((each) => each.slice(1)),
    }
    this.nextSequence = write.sequence + 1
    this.history.give(write)
    if (this.copy?.isWhole === false) this.copy.history.give(write)
  }

  private heardAcknowledged(sequence: number): void {
    this.history.acknowledge(sequence)
    this.count('acknowledged writes')
  }

  private async heardFound({ tornBytes, tables }: { tornBytes: number; tables: number }) {
    if (this.foundIn === 'copy') {
      const { isWhole, history } = this.copy!
      // A kill before the first link leaves an empty directory, in which a new store opens.
      if (!isWhole && this.found.size === 0) this.count('copies that a kill left empty')
      else {
        this.count('copies opened')
        this.judge(history.settle(this.found))
      }
      await this.letGoOfCopy()
      return
    }
    if (tornBytes > 0) this.count('torn tails')
    if (tables > 0) this.count('openings with tables')
    this.judge(this.history.settle(this.found))
  }

  private async heardRefused(line: string): Promise<void> {
    this.count('copies that a kill left unfinished')
    const { isWhole, directory } = this.copy!
    if (isWhole) this.faults.push(`the copy in ${directory}: ${line}`)
    await this.letGoOfCopy()
  }

  private async letGoOfCopy(): Promise<void> {
    await rm(this.copy!.directory, { recursive: true, force: true })
    this.copy = undefined
  }

  private judge(fault: string | undefined): void {
    if (fault !== undefined) this.faults.push(`${this.foundIn}: ${fault}`)
  }

  private count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1)
  }
}

test(
  `store: processes killed with -9 again and again: no acknowledged write is lost (${KILLS} kills)`,
  async () => {
    const random = seededRandom('kills')
    const directory = await cleanup.directory()
    const run = new KillRun()
    const settings = { directory, keys: KEYS }
    for (let round = 1; run.kills < KILLS; round += 1) {
      const copy = run.copy?.directory
      const plan = drawRound(settings, random, round, run.nextSequence, copy)
      await run.round(plan)
      expect({ round, plan, faults: run.faults }).toEqual({ round, plan, faults: [] })
    }
    const plan = drawRound(settings, random, 0, run.nextSequence, run.copy?.directory)
    await run.round({ ...plan, ...LAST_ROUND })
    expect(run.faults).toEqual([])

    process.stderr.write(`${JSON.stringify(Object.fromEntries(run.counts), undefined, 2)}\n`)
    // A claim on the lock that a kill cut short may stay behind: some bytes that nobody heeds.
    const names = readdirSync(`${directory}/store`).filter((name) => !/^(LOCK\.|owner-)/.test(name))
    expect(names).toEqual(['MANIFEST', 'commit-log', 'tables', 'watermarks'])
    expect(run.counts.get('acknowledged writes')).toBeGreaterThan(KILLS)
    // In the first rounds the store may be killed before its first flush.
    if (IS_DEEP) expect(run.counts.get('openings with tables')).toBeGreaterThan(KILLS / 2)
  },
  60_000 + KILLS * ROUND_MS_MAX,
)
