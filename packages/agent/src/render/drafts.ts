import { type Data, type Reading, type Source, shrinkageOf, withHealthOnly } from './data'
import type { Draft, Obstacle } from './rollout'
import { Incomplete, type Sources } from './sources'
import type { Template } from './template'

/** An obstacle of the kind 'incomplete' has the error of a mirror that has failed. */
export interface Unrendered extends Obstacle {
  readonly failure?: Error | undefined
}

export interface HealthBasis {
  /** The data of the last good file. */
  readonly good: Data
  /** Whether this source may lose more than half of its entries. If not, it keeps the old ones. */
  mayShrink(source: Source): boolean
}

/**
 * Renders the current data.
 * @param basis Renders only the health changes since the last good file.
 */
export function makeDraft(
  template: Template,
  host: string,
  sources: Sources,
  basis?: HealthBasis,
): Draft | Unrendered {
  let incomplete: Incomplete | undefined
  const heldBack: Source[] = []
  const read = (source: Source): Reading => {
    const old = basis?.good.get(source)
    try {
      const reading = withHealthOnly(source, () => sources.read(source), old)
      if (!shrinkageOf(source, reading, old) || basis!.mayShrink(source)) return reading
      heldBack.push(source)
      return old!
    } catch (error) {
      if (error instanceof Incomplete) incomplete = error
      throw error
    }
  }
  let draft: Draft | Unrendered
  try {
    draft = { ...template.render(host, read), heldBack }
  } catch (error) {
    draft = { kind: 'template', message: (error as Error).message }
  }
  // This holds even if the engine has swallowed the error.
  if (incomplete === undefined) return draft
  return { kind: 'incomplete', message: incomplete.message, failure: incomplete.failure }
}
