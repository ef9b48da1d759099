import { sleep } from '@cassiopeia/env'
import { isLocalPartition } from '@cassiopeia/protocol'
import type { AmbushStep } from '../draw-tables'
import { type Inside, wrap } from '../inside'
import type { Stage } from '../stage'

/** Simulated work takes no time. So some steps are delayed, and writes fall between them. */
const DELAYS = { share: 0.05, msMax: 100 }

/**
 * Counts the steps of a node's indexes as probes, and passes each to `lose`.
 *
 * | step | the node is about to |
 * | --- | --- |
 * | `index-catalogue` | store or remove an index's record, or its mark "built" |
 * | `index-drop` | drop a partition of postings |
 * | `index-build` | write the postings of a build or of an ingestion |
 * | `index-cleaning` | remove stale postings |
 * | `index-ingestion` | commit the cells whose postings it has written ahead |
 * | `index-look-up` | go on after a page of postings |
 */
export function watchIndexes(
  stage: Stage,
  service: Inside,
  lose: (step: AmbushStep, original: () => unknown) => unknown,
): void {
  const { scene } = stage
  const { catalogue, store, turns, ports } = service.parts
  const count = (name: string, by = 1) => stage.count(`cql index ${name}`, by)
  for (const name of ['lookUps', 'scans', 'cleaned', 'ingestions', 'cataloguesLost']) count(name, 0)
  const pass: typeof lose = (step, original) => {
    const mayDelay = stage.isChaotic && !scene.isOver && !scene.isCalm
    if (!mayDelay || !scene.random.chance(DELAYS.share)) return lose(step, original)
    return sleep(ports.timers, scene.random.between(1, DELAYS.msMax)).then(original)
  }
  wrap(catalogue, 'put', (original) => pass('index-catalogue', original))
  wrap(catalogue, 'clear', (original) => original().then(() => count('cataloguesLost')))
  wrap(catalogue.writer, 'writeFor', (original) => pass('index-build', original))
  wrap(catalogue.writer, 'put', (original, _partition, keys, _value, stamp) => {
    if (stamp === undefined) return original()
    count('cleaned', keys.length)
    return pass('index-cleaning', original)
  })
  wrap(store, 'drop', (original, [first]) =>
    isLocalPartition(first) ? pass('index-drop', original) : original(),
  )
  wrap(store, 'ingest', (original) => {
    const ingestion = original()
    wrap(ingestion, 'commit', async (commit) => {
      await pass('index-ingestion', commit)
      count('ingestions')
    })
    return ingestion
  })
  wrap(service, 'ask', async (original) => {
    const answers = await original()
    count(answers === undefined ? 'scans' : 'lookUps')
    return answers
  })
  service.parts.turns = {
    count: (keys: number) => turns.count(keys),
    get pause() {
      return pass('index-look-up', () => turns.pause)
    },
  }
}
