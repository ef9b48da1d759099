import type { Service } from '../catalog/records'
import {
  type Data,
  partsOf,
  type Reading,
  type Source,
  shrinkageOf,
  type TraitField,
  withHealthOnly,
} from './data'
import type { Draft, RenderBlocker } from './rollout'
import { Incomplete, type Sources } from './sources'
import type { Template } from './template'
import { newTraits, reportingTraits, TRAIT_FIELDS, withoutNewTraits } from './traits'

/** Why a template could not be rendered. `failure` is the error of a failed mirror, if any. */
export interface RenderFailure extends RenderBlocker {
  readonly failure?: Error | undefined
}

export interface HealthBasis {
  /** The data of the last good file: the last one that was installed successfully. */
  readonly good: Data
  /** Whether the source may lose over half of its entries. If not, its entries in `good` stay. */
  mayShrink(source: Source): boolean
}

/** The most times that `makeHealthDraft` repeats the rendering. */
const TRIALS_MAX = 3

/** Renders the current data to a draft: a candidate for the text of the file. */
export function makeDraft(
  template: Template,
  host: string,
  sources: Sources,
): Draft | RenderFailure {
  return render(template, host, (source) => sources.read(source)).draft
}

/**
 * Renders the data of the last good file, changed only by the instances that have entered or left a
 * service. A *trait* is the tags or the meta data of an instance. It is *unproven* if no good file
 * has had it. An instance must be omitted if the template reads one of its unproven traits. Only
 * rendering shows what a template reads. So if the template has read unproven traits, it is
 * rendered again without those instances. The last rendering omits every instance that has an
 * unproven trait, whether the template reads that trait or not.
 */
export function makeHealthDraft(
  template: Template,
  host: string,
  sources: Sources,
  basis: HealthBasis,
): Draft | RenderFailure {
  const guarded = new Map<Source, readonly TraitField[]>()
  for (let trials = 0; ; trials += 1) {
    const isLast = trials === TRIALS_MAX
    const fieldsOf = (source: Source) => (isLast ? TRAIT_FIELDS : (guarded.get(source) ?? []))
    const heldBack: Source[] = []
    const { draft, data } = render(template, host, (source) => {
      const old = basis.good.get(source)
      const reading = readHealth(source, sources, basis.good, fieldsOf)
      if (!shrinkageOf(source, reading, old) || basis.mayShrink(source)) return reading
      heldBack.push(source)
      return old!
    })
    const novel = [...data].filter(([source, now]) => newTraits(now, basis.good.get(source)).length)
    if (novel.length === 0 || isLast) return 'text' in draft ? { ...draft, heldBack } : draft
    for (const [source, { traitsRead = [] }] of novel) {
      guarded.set(source, [...new Set([...fieldsOf(source), ...traitsRead])])
    }
  }
}

/** @param fieldsOf The fields in which the instances of a service must have proven traits. */
function readHealth(
  source: Source,
  sources: Sources,
  good: Data,
  fieldsOf: (source: Source) => readonly TraitField[],
): Reading {
  const old = good.get(source)
  const reading = withHealthOnly(source, () => sources.read(source), old)
  if (partsOf(source)[0] === 'service') return withoutNewTraits(reading, old, fieldsOf(source))
  if (source !== 'names:') return reading
  // A new service is not listed while all its instances are left out.
  const listed = new Set(old?.value as string[] | undefined)
  const isListed = (name: string) =>
    listed.has(name) ||
    fieldsOf(`service:${name}`).length === 0 ||
    readHealth(`service:${name}`, sources, good, fieldsOf).versions.length > 0
  return { ...reading, value: (reading.value as string[]).filter(isListed) }
}

/** @returns the draft, and the data that the template has read, even if rendering failed. */
function render(
  template: Template,
  host: string,
  read: (source: Source) => Reading,
): { readonly draft: Draft | RenderFailure; readonly data: Data } {
  const data = new Map<Source, Reading>()
  let incomplete: Incomplete | undefined
  const noteTraits = (source: Source, field: TraitField) => {
    const reading = data.get(source)!
    const { traitsRead = [] } = reading
    if (traitsRead.includes(field)) return
    data.set(source, { ...reading, traitsRead: [...traitsRead, field] })
  }
  const noting = (source: Source): Reading => {
    try {
      const { value, versions } = read(source)
      data.set(source, { value, versions })
      if (partsOf(source)[0] !== 'service') return { value, versions }
      const onRead = (field: TraitField) => noteTraits(source, field)
      return { value: reportingTraits(value as Service[], onRead), versions }
    } catch (error) {
      if (error instanceof Incomplete) incomplete = error
      throw error
    }
  }
  let draft: Draft | RenderFailure
  try {
    draft = { text: template.render(host, noting).text, data }
  } catch (error) {
    draft = { kind: 'template', message: (error as Error).message }
  }
  // Incomplete data fails the draft even if the template engine has swallowed the error.
  if (incomplete !== undefined) {
    draft = { kind: 'incomplete', message: incomplete.message, failure: incomplete.failure }
  }
  return { draft, data }
}
