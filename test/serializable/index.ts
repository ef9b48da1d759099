/**
 * Judges whether transactions on several keys are strictly serializable: as if each had happened at one moment between
 * its call and its answer. Every value is written once, and whoever writes a key has read what was there, so the versions
 * of a key are a chain, and it is known who must come before whom. Nothing is ever deleted. No order exists exactly when that goes in a circle.
 *
 * @see Adya, "Weak Consistency", 1999; Kingsbury and Alvaro, "Elle", 2020.
 */
export interface Transacted {
  readonly name: string
  readonly begin: number
  /** Infinity while nobody knows. */
  readonly end: number
  /** 'unknown': it may have taken place. */
  readonly outcome: 'ok' | 'unknown' | 'failed'
  /** By key, the value that was found; null: none. */
  readonly reads: ReadonlyMap<string, string | null>
  readonly writes: ReadonlyMap<string, string>
}

/** What cannot have been, in words, and whose it is. */
export interface Anomaly {
  readonly why: string
  readonly transactions: readonly Transacted[]
}

interface Node {
  readonly transacted: Transacted | undefined
  readonly next: { readonly to: number; readonly why: string }[]
}

export function findAnomaly(history: readonly Transacted[]): Anomaly | undefined {
  const writers = new Map<string, Transacted>()
  for (const each of history) {
    for (const [key, value] of each.writes) writers.set(`${key} ${value}`, each)
  }
  const seen = new Set<Transacted>()
  for (const reader of history) {
    if (reader.outcome !== 'ok') continue
    for (const [key, value] of reader.reads) {
      if (value === null) continue
      const writer = writers.get(`${key} ${value}`)
      if (writer === undefined || writer.outcome === 'failed') {
        const why = `${key} has ${value}, which ${writer === undefined ? 'nobody' : 'only one that failed'} has written`
        return { why, transactions: writer === undefined ? [reader] : [writer, reader] }
      }
      seen.add(writer)
    }
  }
  // What has shown nowhere may not have been; who has built on it has shown it.
  const happened = history.filter((each) => each.outcome === 'ok' || seen.has(each))
  return circleIn(nodesOf(happened, writers))
}

function nodesOf(history: readonly Transacted[], writers: ReadonlyMap<string, Transacted>): Node[] {
  const nodes: Node[] = history.map((transacted) => ({ transacted, next: [] }))
  const places = new Map(history.map((each, i) => [each, i]))
  const link = (from: Transacted, to: Transacted | undefined, why: string) => {
    const [at, place] = [places.get(from), to && places.get(to)]
    if (at !== undefined && place !== undefined && at !== place)
      nodes[at]!.next.push({ to: place, why })
  }
  const writersOf = new Map<string, Transacted[]>()
  for (const each of history) {
    for (const key of each.writes.keys()) writersOf.set(key, [...(writersOf.get(key) ?? []), each])
  }
  /** By version: who has replaced it. */
  const successors = new Map<string, Transacted[]>()
  for (const each of history) {
    for (const key of each.writes.keys()) {
      if (!each.reads.has(key)) continue
      const version = `${key} ${each.reads.get(key)}`
      successors.set(version, [...(successors.get(version) ?? []), each])
    }
  }
  for (const reader of history) {
    for (const [key, value] of reader.reads) {
      const version = `${key} ${value}`
      const writer = writers.get(version)
      if (writer !== undefined) link(writer, reader, `wrote ${version}, read by`)
      const later = value === null ? writersOf.get(key) : successors.get(version)
      for (const next of later ?? []) {
        link(reader, next, `read ${version}, replaced by`)
      }
    }
  }
  addTime(nodes, history)
  return nodes
}

/** Whoever has ended comes before whoever begins later: over one node for each moment, so that there are few links. */
function addTime(nodes: Node[], history: readonly Transacted[]): void {
  const events = history.flatMap((each, place) => [
    { at: each.begin, place, isEnd: false },
    ...(each.end === Number.POSITIVE_INFINITY ? [] : [{ at: each.end, place, isEnd: true }]),
  ])
  events.sort((a, b) => a.at - b.at || Number(a.isEnd) - Number(b.isEnd))
  let moment = -1
  for (const { place, isEnd } of events) {
    if (!isEnd) {
      if (moment >= 0) nodes[moment]!.next.push({ to: place, why: 'then began' })
      continue
    }
    const now = nodes.push({ transacted: undefined, next: [] }) - 1
    if (moment >= 0) nodes[moment]!.next.push({ to: now, why: '' })
    nodes[place]!.next.push({ to: now, why: 'ended' })
    moment = now
  }
}

/** A circle, if there is one: by depth, without recursion. */
function circleIn(nodes: readonly Node[]): Anomaly | undefined {
  const isDone = new Uint8Array(nodes.length)
  const depthOf = new Int32Array(nodes.length).fill(-1)
  for (let from = 0; from < nodes.length; from += 1) {
    if (isDone[from] === 1) continue
    const path: { readonly place: number; link: number }[] = [{ place: from, link: 0 }]
    depthOf[from] = 0
    while (path.length > 0) {
      const last = path.at(-1)!
      const link = nodes[last.place]!.next[last.link]
      if (link === undefined) {
        isDone[last.place] = 1
        depthOf[last.place] = -1
        path.pop()
        continue
      }
      last.link += 1
      if (depthOf[link.to]! >= 0) return anomalyOf(nodes, path.slice(depthOf[link.to]!))
      if (isDone[link.to] === 1) continue
      depthOf[link.to] = path.length
      path.push({ place: link.to, link: 0 })
    }
  }
  return undefined
}

function anomalyOf(
  nodes: readonly Node[],
  circle: readonly { readonly place: number; readonly link: number }[],
): Anomaly {
  const words = circle.flatMap(({ place, link }) => {
    const { transacted, next } = nodes[place]!
    return [transacted?.name ?? '', next[link - 1]!.why]
  })
  const transactions = circle.flatMap(({ place }) => nodes[place]!.transacted ?? [])
  const why = `in a circle: ${words.filter((word) => word !== '').join(' ')} the first`
  return { why, transactions }
}
