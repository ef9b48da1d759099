import type { CassioClient, TableEvent, TableWatch } from '@cassiopeia/client'
import { type Call, type CqlClient, inWords } from './cql-client'
import type { Stage, TableWorkload } from './stage'

type Row = { p: number; v: number | bigint }
type TableName = 'watched' | 'watched_counts'

/** A statement. Without `p` it is a `TRUNCATE`, which only a gap can report. */
interface Write {
  readonly table: TableName
  readonly p?: number
  /** The values of a row only rise, and `GONE` is the last. */
  readonly v: number
  readonly call: Call
}

const GONE = 3
const SAMPLE_MS = 50
const CATCH_UP_MS = 90_000
const SHARES = { replacingRuns: 0.3, replacement: 0.02, resumption: 0.01, nextWrite: 0.5 }

/** A program that follows one table. Now and then it begins again at its last cursor. */
class Follower {
  readonly events: (TableEvent<Row> & { readonly atMs: number })[] = []
  /** By `staleMs`, the first `count` events have all writes that were acknowledged by `untilMs`. */
  readonly claims = [{ count: 0, untilMs: Number.NEGATIVE_INFINITY }]
  private watch!: TableWatch<Row>
  private isOver = false

  constructor(
    private readonly stage: Stage,
    private readonly sdk: CassioClient,
    readonly table: TableName,
  ) {}

  /** @param write Causes a first event, and so a first cursor. */
  async begin(write: () => Promise<unknown>): Promise<void> {
    await this.stage.scene.persist(() => this.open().started)
    await write()
    this.events.push({ ...(await this.watch.next()).value!, atMs: this.stage.scene.nowMs })
    void this.follow()
    void this.sample()
  }

  async end(): Promise<void> {
    const { scene } = this.stage
    const sinceMs = scene.nowMs
    const isBehind = () => !this.isOver && this.claims.at(-1)!.untilMs <= sinceMs
    while (isBehind() && scene.nowMs < sinceMs + CATCH_UP_MS) await scene.sleep(SAMPLE_MS)
    if (isBehind()) scene.wrong('liveness', `the watch of ${this.table} stays behind`)
    this.isOver = true
    await this.watch.return()
  }

  private open(): TableWatch<Row> {
    const from = this.events.at(-1)?.cursor
    this.watch = this.sdk.cql.watch(`"${this.stage.keyspace}".${this.table}`, { from })
    return this.watch
  }

  private async follow(): Promise<void> {
    const { stage } = this
    const { scene } = stage
    while (!this.isOver) {
      await scene.attempt(`watch ${this.table}`, async () => {
        for await (const event of this.watch) {
          this.events.push({ ...event, atMs: scene.nowMs })
          stage.count(`cql watch ${event.type}`)
          if (stage.isChaotic && scene.random.chance(SHARES.resumption)) break
        }
      })
      await scene.rest()
      if (!this.isOver) this.open()
    }
  }

  private async sample(): Promise<void> {
    const { scene } = this.stage
    while (!this.isOver) {
      const untilMs = scene.nowMs - this.watch.staleMs
      if (untilMs > this.claims.at(-1)!.untilMs)
        this.claims.push({ count: this.events.length, untilMs })
      await scene.sleep(SAMPLE_MS)
    }
  }
}

/**
 * Clients write each row only a few times, so that a later write seldom hides a missed one. By the
 * time that a watch claims to be past a write, it has reported the write's effect, or a gap.
 */
export function watches(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random } = scene
  const followers: Follower[] = []
  const writes: Write[] = []
  /** When the delete of each row began. */
  const removalsMs = new Map<number, number>()
  // A `TRUNCATE` fails the conditions that it overtakes, and in a calm run nothing may fail.
  const isReplacing = random.chance(SHARES.replacingRuns) && !scene.isCalm
  let partitions = 0

  /** Returns the statements that give a new row the values 1, 2 and `GONE`. */
  function drawLife(client: CqlClient, p: number): [TableName, string[]] {
    const row = `WHERE p = ${p} AND c = 1`
    const set = (v: number, using = '') => `UPDATE watched ${using} SET v = ${v} ${row}`
    const batch = (v: number) =>
      `BEGIN BATCH ${set(v)}; UPDATE watched SET s = ${v} WHERE p = ${-p}; APPLY BATCH`
    const remove = `DELETE FROM watched WHERE p = ${p} ${scene.pick(['AND c = 1', 'AND c < 2', ''])}`
    const raise = `UPDATE watched_counts SET v = v + 1 WHERE p = ${p}`
    const tie = `USING TIMESTAMP ${scene.pick([1, Math.floor(client.wallMs) * 1_000])}`
    return scene.pick<[TableName, string[]]>([
      ['watched', [set(1), set(2), remove]],
      ['watched', [set(1, tie), set(2, tie), remove]],
      ['watched', [batch(1), batch(2), remove]],
      [
        'watched',
        [`${set(1)} IF v = null`, `${set(2)} IF v = 1`, `DELETE FROM watched ${row} IF EXISTS`],
      ],
      ['watched_counts', [raise, raise, `DELETE FROM watched_counts WHERE p = ${p}`]],
    ])
  }

  function judge({ table, events, claims }: Follower): void {
    const own = writes.filter((write) => write.table === table)
    for (const { p, v, call } of own) {
      const claim = claims.find(({ untilMs }) => untilMs > call.completeMs)
      const read = { ...call, invokeMs: scene.nowMs, completeMs: scene.nowMs }
      if (claim === undefined || !stage.mustSee(call, read)) continue
      const later = events.slice(0, claim.count).filter(({ atMs }) => atMs >= call.invokeMs)
      const ofRow = later.filter((event) => event.type !== 'gap' && event.key.p === p)
      const isRemoved = (atMs: number) => atMs >= (removalsMs.get(p!) ?? Number.POSITIVE_INFINITY)
      const isShown = ofRow.some(
        (event) =>
          event.type !== 'row' || (event.row === null ? isRemoved(event.atMs) : event.row.v >= v),
      )
      if (isShown) stage.count('cql watch writesShown')
      else if (!later.some(({ type }) => type === 'gap')) {
        scene.wrong('row-missed', `no event by ${claim.untilMs.toFixed(1)} for ${inWords(call)}`)
      }
    }
    // A replica ingests what it lacks beyond this size, usually 5 MiB, and that causes a gap.
    const ingestsEarly = scene.world.simulation.tuning.changed.has('repair.whole-bytes')
    const isNeeded = (reason: string) => ingestsEarly && reason.startsWith('repair has copied')
    const gap = events.find((event) => event.type === 'gap' && !isNeeded(event.reason))
    if (gap && scene.isCalm) scene.wrong('calm', `a gap at ${gap.atMs} ms`)
  }

  return {
    tables: {
      watched: '(p int, c int, v int, s int static, PRIMARY KEY (p, c))',
      watched_counts: '(p int PRIMARY KEY, v counter)',
    },
    async begin(client) {
      for (const [i, table] of (['watched', 'watched', 'watched_counts'] as const).entries()) {
        followers.push(new Follower(stage, await scene.sdk(i), table))
        await followers[i]!.begin(() => client.persist(`DELETE FROM ${table} WHERE p = 0`))
      }
    },
    async step(client) {
      if (isReplacing && random.chance(SHARES.replacement)) {
        writes.push({ table: 'watched', v: GONE, call: await client.run('TRUNCATE watched') })
        return
      }
      partitions += 1
      const p = partitions
      const [table, texts] = drawLife(client, p)
      for (const [i, text] of texts.entries()) {
        if (i + 1 === GONE) removalsMs.set(p, scene.nowMs)
        const call = await client.run(text)
        if (call.outcome !== 'ok' || call.rows[0]?.['[applied]'] === false) return
        writes.push({ table, p, v: i + 1, call })
        if (!random.chance(SHARES.nextWrite)) return
        await scene.rest()
      }
    },
    async look() {},
    async end() {
      await Promise.all(followers.map((follower) => follower.end()))
    },
    judge: () => followers.forEach(judge),
  }
}
