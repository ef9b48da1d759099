import type { Level } from '../plan'
import { type Call, type CqlClient, inWords } from './cql-client'
import type { Stage, TableWorkload } from './stage'

const TABLES = ['left_half', 'right_half']
const PARTITIONS = 6
/** A record is abandoned after 10 s, and its replicas look for it every 5 s. */
const REPLAY_MS = 20_000
const WHOLE_WITHIN_MS = 120_000
const LOOK_EVERY_MS = 5_000

/**
 * Clients write logged batches to several partitions of two tables. In the end each batch has all
 * its rows or none: all if it was acknowledged or its timeout had the type BATCH, and none if it
 * failed. Every second row is written by an addition to a list, which must have one item however
 * often the batch is replayed. The tables have the shortest grace period.
 */
export function batches(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random, plan } = scene
  const written: { readonly c: number; readonly size: number; readonly call: Call }[] = []

  /** As in Cassandra, a row that only one replica has may be lost, or be in no backup. */
  function drawLevel(): Level {
    const level = stage.drawLevel()
    if (stage.tables.backupAtMs !== undefined) return 'QUORUM'
    const mayLose = plan.mood === 'members' || plan.staysDead !== undefined
    const isLost = level === 'LOCAL_QUORUM' ? stage.has('loseSpareSite') : level.endsWith('ONE')
    return mayLose && isLost ? 'QUORUM' : level
  }

  /** Whether the batch was promised, by a record that no fault of this run may have lost. */
  function hasRecord(call: Call, read: Call): boolean {
    const quorum = plan.sites === undefined ? 'QUORUM' : 'LOCAL_QUORUM'
    const level = call.level.endsWith('ONE') ? call.level : quorum
    return call.isLogged === true && stage.mustSee({ ...call, level, outcome: 'ok' }, read)
  }

  /** @returns the violations that a read of both tables shows now. */
  async function inspect(client: CqlClient): Promise<[rule: string, message: string][]> {
    const reads: Call[] = []
    for (const table of TABLES) reads.push(await client.readAll(`SELECT c, l FROM ${table}`))
    const rows = reads.flatMap((read) => read.rows)
    return written.flatMap(({ c, size, call }): [string, string][] => {
      const own = rows.filter((row) => row.c === c)
      const count = own.length
      const list = own.map(({ l }) => (l ?? []) as string[]).find(({ length }) => length > 1)
      if (list !== undefined)
        return [['counted-once', `a list is [${list}] after ${inWords(call)}`]]
      const message = `${count} of ${size} rows exist of ${inWords(call)}`
      if (count > 0 && call.outcome === 'fail') return [['failed-write-appeared', message]]
      if (count === size) return []
      if (stage.mustSee(call, reads[0]!)) return [['acknowledged-write-lost', message]]
      return count > 0 || hasRecord(call, reads[0]!) ? [['batch-torn', message]] : []
    })
  }

  const definition =
    '(p int, c int, v text, l list<text>, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0'
  return {
    tables: Object.fromEntries(TABLES.map((name) => [name, definition])),
    async step(client) {
      const [c, first, size] = [
        Number(scene.unique()),
        random.below(PARTITIONS),
        2 + random.below(3),
      ]
      const statements = Array.from({ length: size }, (_, i) => {
        const [p, value, table] = [(first + i) % PARTITIONS, stage.newValue(), scene.pick(TABLES)]
        return i % 2 === 0
          ? `INSERT INTO ${table} (p, c, v) VALUES (${p}, ${c}, '${value}')`
          : `UPDATE ${table} SET l = l + ['${value}'] WHERE p = ${p} AND c = ${c}`
      })
      const text = `BEGIN BATCH ${statements.join('; ')} APPLY BATCH`
      written.push({ c, size, call: await client.run(text, { level: drawLevel() }) })
    },
    async look(client) {
      const doubtful = written.findLast(({ call }) => call.outcome === 'unknown')
      const waitMs = (doubtful?.call.completeMs ?? -REPLAY_MS) + REPLAY_MS - scene.nowMs
      if (waitMs > 0) await scene.sleep(waitMs)
      const limitMs = scene.nowMs + WHOLE_WITHIN_MS
      let violations = await inspect(client)
      while (violations.some(([rule]) => rule === 'batch-torn') && scene.nowMs < limitMs) {
        await scene.sleep(LOOK_EVERY_MS)
        violations = await inspect(client)
      }
      for (const [rule, message] of violations) scene.wrong(rule, message)
    },
    judge() {},
  }
}
