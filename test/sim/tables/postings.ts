import { type Call, inWords } from './cql-client'
import type { Stage, TableWorkload } from './stage'

/**
 * Each batch, plain or conditional, writes the two rows of a new partition. If its outcome is
 * unknown, clients keep looking for the first row alone, so that read repair meets half a batch.
 * No later write hides what is left: in the end the partition has both rows, or none.
 */
export function postings(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random } = scene
  const doubtful: { readonly p: number; readonly call: Call }[] = []
  const select = (p: number) => `SELECT c FROM postings WHERE p = ${p}`
  return {
    tables: { postings: '(p int, c int, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0' },
    async step(client) {
      if (doubtful.length > 0 && random.chance(0.7)) {
        await client.run(`${select(scene.pick(doubtful.slice(-4)).p)} AND c = 0`)
        return
      }
      const p = Number(scene.unique())
      const insert = (c: number) => `INSERT INTO postings (p, c) VALUES (${p}, ${c})`
      const condition = scene.pick(['', ' IF NOT EXISTS'])
      const call = await client.run(
        `BEGIN BATCH ${insert(0)}${condition}; ${insert(1)} APPLY BATCH`,
      )
      if (call.outcome === 'unknown') doubtful.push({ p, call })
    },
    async look(client) {
      for (const { p, call } of doubtful) {
        const { rows } = await client.persist(select(p), { level: 'SERIAL' })
        if (rows.length === 1) scene.wrong('half-applied', `one row exists of ${inWords(call)}`)
      }
    },
    judge() {},
  }
}
