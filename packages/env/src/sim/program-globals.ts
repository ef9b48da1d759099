/**
 * Replaces Node's timers and clocks by functions that use virtual time while `ProgramScope.current`
 * is set, and call the originals otherwise. So the test runner, and other tests in this process,
 * still run in real time.
 */
import { ProgramScope } from '../program-scope'
import type { ProgramClock } from './program-clock'
import { delayOf, IMMEDIATE_MS, ProgramTimer, type ProgramTimers } from './program-timers'

/** The virtual time of one simulation. */
export interface VirtualTime {
  readonly timers: ProgramTimers
  readonly clock: ProgramClock
}

type Callable = (...args: never[]) => unknown
type Holder = Record<string, Callable>
type Virtual = (time: VirtualTime, ...args: never[]) => unknown

interface WaitOptions {
  readonly signal?: AbortSignal
  readonly ref?: boolean
}

/** Keeps the globals replaced until each `hold(true)` has been matched by a `hold(false)`. */
class ReplacedGlobals {
  private holds = 0
  private restorers: (() => void)[] = []

  hold(isHeld: boolean): void {
    this.holds += isHeld ? 1 : -1
    if (this.holds !== (isHeld ? 1 : 0)) return
    for (const restore of this.restorers.splice(0)) restore()
    if (isHeld && !isFake(setTimeout, 'setTimeout')) this.restorers = replaceAll()
    // ES modules see a built-in module's changes only after this call.
    const { syncBuiltinESMExports } = require('node:module') as typeof import('node:module')
    syncBuiltinESMExports()
  }
}

/** A process has one set of globals, so all simulations share this instance. */
export const replacedGlobals = new ReplacedGlobals()

/**
 * Whether a test has replaced Node's function with a fake, which we then leave in place. Jest,
 * Vitest, Sinon and `node:test` mark their fake timers and spies with the properties in `marks`.
 */
function isFake(found: object & { name: string }, name: string): boolean {
  const marks = ['clock', 'mock', 'isMock', 'isSinonProxy']
  return found.name !== name || marks.some((mark) => Reflect.get(found, mark) !== undefined)
}

function isDateFake(): boolean {
  const isScripted = !String(Date).includes('[native code]')
  return isScripted || isFake(Date, 'Date') || isFake(Date.now, 'now')
}

function currentTime(): VirtualTime | undefined {
  return ProgramScope.current as VirtualTime | undefined
}

function replaceAll(): (() => void)[] {
  const starters = {
    setTimeout: (time: VirtualTime, run: Callable, ms: unknown, ...args: never[]) =>
      start(time, delayOf(ms), false, run, args),
    setInterval: (time: VirtualTime, run: Callable, ms: unknown, ...args: never[]) =>
      start(time, delayOf(ms), true, run, args),
    setImmediate: (time: VirtualTime, run: Callable, ...args: never[]) =>
      start(time, IMMEDIATE_MS, false, run, args),
  }
  const promised = {
    setTimeout: (time: VirtualTime, ms: unknown, value: unknown, options?: WaitOptions) =>
      wait(time, delayOf(ms), value, options),
    setImmediate: (time: VirtualTime, value: unknown, options?: WaitOptions) =>
      wait(time, IMMEDIATE_MS, value, options),
    setInterval: repeat,
  }
  const virtualise = (holder: object, functions: Record<string, Virtual>) =>
    Object.entries(functions).map(([name, virtual]) => replace(holder, name, inScope(virtual)))
  return [
    ...[globalThis, require('node:timers') as object].flatMap((holder) => [
      ...virtualise(holder, starters),
      ...['clearTimeout', 'clearInterval', 'clearImmediate'].map((name) =>
        replace(holder, name, CLEAR_TIMER_PROXY),
      ),
    ]),
    ...virtualise(require('node:timers/promises'), promised),
    ...virtualise(AbortSignal, { timeout: timeoutSignal }),
    ...(isFake(performance.now, 'now')
      ? []
      : virtualise(performance, { now: ({ clock }) => clock.monotonicMs() })),
    ...(isDateFake()
      ? []
      : [
          ...virtualise(Date, { now: ({ clock }) => clock.wallMs() }),
          replace(globalThis, 'Date', DATE_PROXY),
        ]),
  ]
}

/**
 * Replaces a function by a proxy. The proxy keeps the function's properties, such as the one that
 * `util.promisify` looks for.
 * @returns a function that undoes this, unless other code has replaced the proxy.
 */
function replace(holder: object, name: string, handler: ProxyHandler<Callable>): () => void {
  const functions = holder as Holder
  const original = functions[name]!
  const isOwn = Object.hasOwn(holder, name)
  const proxy = new Proxy(original, handler)
  Reflect.set(holder, name, proxy)
  return () => {
    if (functions[name] !== proxy) return
    if (isOwn) functions[name] = original
    else delete functions[name]
  }
}

function inScope(virtual: Virtual): ProxyHandler<Callable> {
  return {
    apply(original, self, args: never[]) {
      const current = currentTime()
      return current === undefined ? Reflect.apply(original, self, args) : virtual(current, ...args)
    },
  }
}

const CLEAR_TIMER_PROXY: ProxyHandler<Callable> = {
  apply(original, self, args) {
    const timer = ProgramTimer.of(args[0])
    return timer === undefined ? Reflect.apply(original, self, args) : void timer.close()
  },
}

const DATE_PROXY: ProxyHandler<Callable> = {
  construct(original, args, newTarget) {
    const current = currentTime()
    const isNow = args.length === 0 && current !== undefined
    return Reflect.construct(original, isNow ? [current.clock.wallMs()] : args, newTarget)
  },
}

function start(
  { timers }: VirtualTime,
  ms: number,
  repeats: boolean,
  run: Callable,
  args: never[],
): ProgramTimer {
  if (typeof run !== 'function') throw new TypeError('the callback of a timer must be a function')
  const timer: ProgramTimer = new ProgramTimer(timers, ms, repeats, () => run.apply(timer, args))
  return timer
}

function wait(
  { timers }: VirtualTime,
  ms: number,
  value: unknown,
  { signal, ref = true }: WaitOptions = {},
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      timer.close()
      const error = new Error('The operation was aborted', { cause: signal!.reason })
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }))
    }
    const timer = new ProgramTimer(timers, ms, false, () => {
      signal?.removeEventListener('abort', abort)
      resolve(value)
    })
    if (!ref) timer.unref()
    if (signal?.aborted) abort()
    else signal?.addEventListener('abort', abort, { once: true })
  })
}

/** Like Node's `setInterval` iterator: yields once per interval, even to a slow reader. */
async function* repeat(time: VirtualTime, given: unknown, value: unknown, options?: WaitOptions) {
  const ms = delayOf(given)
  const { scheduler } = time.timers
  for (let dueMs = scheduler.nowMs + ms; ; dueMs += ms) {
    yield await wait(time, Math.min(ms, Math.max(0, dueMs - scheduler.nowMs)), value, options)
  }
}

function timeoutSignal({ timers }: VirtualTime, ms: number): AbortSignal {
  const controller = new AbortController()
  const message = 'The operation was aborted due to timeout'
  const abort = () => controller.abort(new DOMException(message, 'TimeoutError'))
  new ProgramTimer(timers, delayOf(ms), false, abort).unref()
  return controller.signal
}
