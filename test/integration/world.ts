import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { KeyedRandom, temporaryDirectory } from '@cassiopeia/env'
import { chooseSeed, replayCommand } from '../seed'

/** What tests of real processes need of the machine: ports, directories, patience, chance. */

export const ROOT = join(__dirname, '..', '..')
export const LOCAL_HOST = '127.0.0.1'

const LOOK_EVERY_MS = 15
/** Whatever has not come about by then will not: far above what a slow machine needs. */
export const PATIENCE_MS = 90_000
/** The deadline of a call that must succeed. It outlasts the stalls of a busy machine. */
export const DEADLINE_MS = 60_000
/** The deadline of a call that must fail, and that the SDK repeats until its time is up. */
export const FAILING_DEADLINE_MS = 5_000

/** Options of the SDK, also of released ones. Both are 5 s by default. */
export const CLIENT_DEADLINES = Object.freeze({
  timeoutMs: DEADLINE_MS,
  connectTimeoutMs: DEADLINE_MS,
})
/** Variables of the command, which otherwise gives up connecting after 2 s. */
export const COMMAND_DEADLINES = Object.freeze({ CASSIO_TIMEOUT_MS: String(DEADLINE_MS) })
/** Flags of a node, which otherwise gives a request by Redis or HTTP 5 s. */
export const NODE_DEADLINE_FLAGS = Object.freeze(['--resp-timeout-ms', String(DEADLINE_MS)])

/** Runs what tests have put into it, the last first, whether or not they passed. */
export class Cleanup {
  private readonly steps: (() => unknown)[] = []

  add(step: () => unknown): void {
    this.steps.push(step)
  }

  /** @throws the first error, after all steps have run. */
  async run(): Promise<void> {
    const errors: unknown[] = []
    for (const step of this.steps.splice(0).reverse()) {
      try {
        await step()
      } catch (error) {
        errors.push(error)
      }
    }
    if (errors.length > 0) throw errors[0]
  }

  async directory(): Promise<string> {
    const directory = await temporaryDirectory('cassio-integration')
    this.add(() => directory.remove())
    return directory.path
  }
}

/**
 * Looks again and again until `look` finds something; an error that it throws is one more "not yet".
 * @throws Error naming `what`, and the last error, when the time is up.
 */
export async function until<Found>(
  what: string,
  look: () => Promise<Found | undefined | false> | Found | undefined | false,
  patienceMs = PATIENCE_MS,
): Promise<Found> {
  const untilMs = performance.now() + patienceMs
  let last: unknown
  for (;;) {
    try {
      const found = await look()
      if (found !== undefined && found !== false) return found
      last = undefined
    } catch (error) {
      last = error
    }
    if (performance.now() > untilMs) {
      const why = last === undefined ? '' : `: ${(last as Error).message}`
      throw new Error(`not within ${patienceMs} ms: ${what}${why}`, { cause: last })
    }
    await pause(LOOK_EVERY_MS)
  }
}

/**
 * Below the ports that systems give to outgoing connections: none of those, and no dialler that meets
 * itself, can take the port of a node that is down.
 */
const PORT_MIN = 10_000
const PORT_MAX = 32_000
/**
 * The range begins with one guard port for each block of the ports after them. A process owns a
 * block by listening on its guard until it ends. So a port stays reserved while its node is down,
 * also against other workers and other runs on this machine.
 */
const BLOCK_SIZE = 50
const BLOCKS = Math.floor((PORT_MAX - PORT_MIN) / (BLOCK_SIZE + 1))

interface PortRange {
  next: number
  readonly end: number
}

/** The unused rest of the latest blocks. It is global, because each test file loads this anew. */
const UNUSED = Symbol.for('cassio.test.unused-ports')
const globals = globalThis as { [UNUSED]?: PortRange }

/** @returns the first of `count` free ports in a row. No port is returned twice. */
export async function freePorts(count: number): Promise<number> {
  for (;;) {
    const unused = globals[UNUSED]
    if (unused === undefined || unused.next + count > unused.end) {
      globals[UNUSED] = await reserveBlocks(Math.ceil(count / BLOCK_SIZE))
      continue
    }
    const base = unused.next
    unused.next += count
    const free = await Promise.all(Array.from({ length: count }, (_, k) => isFree(base + k)))
    if (free.every(Boolean)) return base
  }
}

/** Reserves adjacent blocks. */
async function reserveBlocks(count: number): Promise<PortRange> {
  const places = BLOCKS - count + 1
  for (let i = 0; i < places; i += 1) {
    // Processes begin at different blocks, so that a new one rarely gets those of one that has
    // ended.
    const first = (process.pid * 31 + i) % places
    const guards = await Promise.all(
      Array.from({ length: count }, (_, k) => listenOn(PORT_MIN + first + k)),
    )
    const next = PORT_MIN + BLOCKS + first * BLOCK_SIZE
    if (!guards.includes(undefined)) return { next, end: next + count * BLOCK_SIZE }
    await Promise.all(guards.map((guard) => guard && once(guard.close(), 'close')))
  }
  throw new Error(`no ${count * BLOCK_SIZE} ports in a row are left below ${PORT_MAX}`)
}

/** @returns undefined if the port is taken. */
function listenOn(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy()).unref()
    server.once('error', () => resolve(undefined))
    server.listen({ port, host: LOCAL_HOST, exclusive: true }, () => resolve(server))
  })
}

export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ port, exclusive: true }, () => server.close(() => resolve(true)))
  })
}

/** Prints the seed; the same command with CASSIO_TEST_SEED makes the same choices again. */
export function seededRandom(stream: string): KeyedRandom {
  const seed = chooseSeed()
  process.stderr.write(`${replayCommand(seed)}\n`)
  return new KeyedRandom(seed, stream)
}
