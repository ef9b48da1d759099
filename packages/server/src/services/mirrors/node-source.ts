import { Sleeper } from '@cassiopeia/env'
import { cellOf, type NodeContext, prefixesOf, type Watcher, type WatchLevel } from '@cassiopeia/kv'
import type { MirrorSource, SourceEvent, SourceWatch } from '@cassiopeia/mirror'
import {
  ChangeMark,
  consistencyName,
  type PrefixesFilter,
  type ScanCursor,
  type ScanParams,
} from '@cassiopeia/protocol'

/** The keys with one prefix, or with one of several. */
export type PrefixFilter = { readonly prefix: Buffer } | PrefixesFilter

/** Even without changes, a mirror (see `nodeSource`) gets an event this often, as a heartbeat. */
const WAIT_MS = 1_000
/** The limit for one batch of changes. The mirror applies it without yielding to requests. */
const BATCH_BYTES_MAX = 256 * 1024
const PAGE_CELLS = 1_000
export const PAGE_MS = 5_000

/** The data source of a mirror (a self-updating copy of keys) in a node. It checks no login. */
export function nodeSource(
  node: NodeContext,
  filter: PrefixFilter,
  level: WatchLevel,
): MirrorSource {
  const { watches, collections } = node
  const { timers, time } = node.transport

  async function* scan(): AsyncGenerator<Buffer> {
    for (const prefix of prefixesOf(filter)) {
      const options = {
        prefix,
        level: consistencyName(level),
        keysOnly: false,
        packed: true,
        limit: PAGE_CELLS,
      }
      for (let cursor: ScanCursor | undefined = { partition: 0 }; cursor !== undefined; ) {
        const params: ScanParams = { ...cursor, ...options }
        const { cells, next } = await node.scan(params, time.refresh() + PAGE_MS, node.access.own)
        yield cells
        cursor = next
      }
    }
  }

  async function get(key: Buffer): Promise<Buffer | undefined> {
    const found = await collections.read(key, level)
    return found && cellOf(key, found)
  }

  function watch(signal: AbortSignal): SourceWatch {
    let watcher: Watcher | undefined
    const sleeper = new Sleeper(timers)
    signal.addEventListener('abort', () => watcher?.close())
    return {
      async next() {
        if (watcher === undefined) {
          watcher = await watches.open(filter, { level })
          if (signal.aborted) watcher.close()
        } else await watcher.untilReady(sleeper, WAIT_MS)
        return eventOf(watcher)
      },
      hurry() {
        if (watcher !== undefined) watches.hurry(watcher)
      },
    }
  }

  function eventOf(watcher: Watcher): SourceEvent {
    const { events } = watcher.take(BATCH_BYTES_MAX)
    const changes = events.filter((event) => event.type === 'change')
    const marks = changes.map(({ isOverwritten }) => (isOverwritten ? ChangeMark.valueless : 0))
    return {
      cells: Buffer.concat(changes.map(({ cell }) => cell)),
      marks: Buffer.from(marks),
      parents: changes.map(({ parent }) => parent ?? ''),
      signal: changes.length < events.length ? 'gap' : undefined,
      currentMs: watcher.currentMs,
      time: { sinceMs: time.refresh(), wallMs: watches.freshnessOf(watcher).wallMs },
    }
  }

  return { watch, reads: { scan, get } }
}
