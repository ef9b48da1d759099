import type { MirrorSource, SourceEvent } from '@cassiopeia/mirror'
import {
  type CassioError,
  ConsistencyLevel,
  cellSize,
  isLocalLevel,
  type WatchConsistency,
} from '@cassiopeia/protocol'
import { AnswerShape } from '../dispatch/answers'
import type { Caller } from '../dispatch/caller'
import { beginScan, type ScanCaller } from '../keys/scan'
import { isLinkBusy, SLOW_GRACE_MS, WatchRequests } from '../watch/watch-requests'

/** A node answers a watch after this time even without changes, to show the mirror is current. */
const WAIT_MS = 2_000
/** After this long without an answer, the mirror reports a problem and restarts watch and scan. */
const SILENCE_MS = 10_000
/** A scan is handed to the mirror in pages of about this size. */
const PAGE_BYTES = 256 * 1024

/**
 * Feeds a mirror with the keys under a prefix, by watching and scanning through this client.
 * @param given The consistency level. If undefined, it is chosen once, when the first watch begins.
 */
export function clusterSource(
  caller: Caller,
  scans: ScanCaller,
  prefix: Buffer,
  given: WatchConsistency | undefined,
  needsParents = false,
): MirrorSource {
  const { session } = caller
  let consistency = given
  const terms = {
    filter: { prefix },
    from: undefined,
    timeoutMs: SILENCE_MS,
    waitMs: WAIT_MS,
    needsParents,
  }

  /** The timeout of pages and reads. Undefined, so the client's own, unless the link is slow. */
  let timeoutMs: number | undefined

  /** If an answer is still arriving at its timeout, a repeat would not come in time either. */
  function noteFailure(error: unknown): void {
    if ((error as CassioError).code !== 'CASSIO_TIMEOUT') return
    if (session.dispatcher().pool.ready.some(isLinkBusy)) timeoutMs = SLOW_GRACE_MS
  }

  async function* scan(signal: AbortSignal): AsyncGenerator<Buffer> {
    const cellOf = (cells: Buffer, at: number) => cells.subarray(at, at + cellSize(cells, at))
    let page: Buffer[] = []
    let bytes = 0
    const options = { prefix, consistency, signal, timeoutMs }
    try {
      for await (const cell of beginScan(scans, options, false, cellOf)) {
        page.push(cell)
        bytes += cell.length
        if (bytes < PAGE_BYTES) continue
        yield Buffer.concat(page)
        page = []
        bytes = 0
      }
    } catch (error) {
      noteFailure(error)
      throw error
    }
    yield Buffer.concat(page)
  }

  async function get(key: Buffer, signal: AbortSignal): Promise<Buffer | undefined> {
    try {
      return await caller.read(key, AnswerShape.cell, { consistency, signal, timeoutMs })
    } catch (error) {
      if ((error as CassioError).code === 'CASSIO_FORBIDDEN') return undefined
      noteFailure(error)
      throw error
    }
  }

  async function begin(signal: AbortSignal): Promise<WatchRequests> {
    await session.connect()
    consistency ??= await defaultLevel(caller, signal)
    return new WatchRequests(caller, { ...terms, level: consistency }, signal)
  }

  return {
    reads: { scan, get },
    expectsLogin: () => session.expectsLogin,
    watch(signal) {
      let requests: WatchRequests | undefined
      return {
        hurry: () => requests?.hurry(),
        async next(): Promise<SourceEvent> {
          requests ??= await begin(signal)
          const { answer, madeMs, currentMs } = await requests.next()
          const { cells, marks, parents, gap, wallMs } = answer
          const time = wallMs === undefined ? undefined : { wallMs, sinceMs: madeMs }
          const event = { cells, marks, parents, currentMs, time }
          return gap === undefined ? event : { ...event, signal: 'gap' }
        },
      }
    },
  }
}

/**
 * Returns the consistency level for a mirror whose options name none. It follows the client's read
 * level. Levels such as ONE or ALL do not say which datacenter to read from, so the keyspace's
 * level decides then.
 */
async function defaultLevel(caller: Caller, signal: AbortSignal): Promise<WatchConsistency> {
  const { readLevelGiven = 0 } = caller.settings
  if (readLevelGiven === ConsistencyLevel.QUORUM) return 'QUORUM'
  if (isLocalLevel(readLevelGiven)) return 'LOCAL_QUORUM'
  const keyspace = caller.isInKeyspace ? await caller.findKeyspace({ signal }) : undefined
  return isLocalLevel(ConsistencyLevel[keyspace?.level ?? 'QUORUM']) ? 'LOCAL_QUORUM' : 'QUORUM'
}
