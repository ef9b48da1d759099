import { type Data, type Reading, type Source, withHealthOnly } from './data'
import type { Draft, Obstacle } from './rollout'
import { Incomplete, type Sources } from './sources'
import type { Template } from './template'

/** An obstacle of the kind 'incomplete' has the error of a mirror that has failed. */
export interface Unrendered extends Obstacle {
  readonly failure?: Error | undefined
}

/**
 * Renders the current data.
 * @param good Renders only the health changes since this data.
 */
export function makeDraft(
  template: Template,
  host: string,
  sources: Sources,
  good?: Data,
): Draft | Unrendered {
  let incomplete: Incomplete | undefined
  const read = (source: Source): Reading => {
    const old = good?.get(source)
    try {
      return withHealthOnly(source, () => sources.read(source), old)
    } catch (error) {
      if (error instanceof Incomplete) incomplete = error
      throw error
    }
  }
  let draft: Draft | Unrendered
  try {
    draft = template.render(host, read)
  } catch (error) {
    draft = { kind: 'template', message: (error as Error).message }
  }
  // This holds even if the engine has swallowed the error.
  if (incomplete === undefined) return draft
  return { kind: 'incomplete', message: incomplete.message, failure: incomplete.failure }
}
