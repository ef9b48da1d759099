import type { Held, HoldOptions } from '@cassiopeia/client'
import type { KillOptions } from '@cassiopeia/env'
import { CassioError, invalid } from '@cassiopeia/protocol'
import { toJson } from '../../output/value'
import { KILLED_MESSAGE, killAfterFlag, parseKillAfter } from '../../process/kill-after'
import type { TextOrBytes } from '../../shell/parse'
import type { VerbClient } from '../client'
import type { Verb, VerbCall, VerbOption, VerbOutcome } from '../verb'

/** Commands that hold a lock, a semaphore seat or leadership until a program ends or Ctrl-C. */

const HOLD_OPTIONS: readonly VerbOption[] = [
  {
    name: 'ttl',
    value: 'DURATION',
    summary: 'a holder that is silent for this long loses it (default 30s)',
  },
  { name: 'wait', value: 'DURATION', summary: 'wait at most this long; 0s: do not wait' },
  killAfterFlag(),
]
const COMMAND = { name: 'COMMAND', optional: true }
const NOTES =
  "COMMAND is one argument, which the system's shell runs with the fencing token in CASSIO_FENCE. Others must wait until it and " +
  'all processes that it started have ended. Without COMMAND the verb holds on until Ctrl-C. It exits with 1 if COMMAND fails.'

export const lock: Verb = {
  name: 'lock',
  summary: 'run a command while holding a lock',
  operands: [{ name: 'KEY' }, COMMAND],
  options: [
    { name: 'shared', summary: 'share the lock with other holders that use this option' },
    ...HOLD_OPTIONS,
  ],
  examples: ["lock deploy './deploy.sh --all'", 'lock nightly ./backup.sh --wait 0s'],
  notes: NOTES,
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  endsInOrder: true,
  run: (call) =>
    holdFor(call, call.input.operands[1], ({ coordination }, key, options) =>
      call.input.flag('shared')
        ? coordination.readLock(key, options)
        : coordination.lock(key, options),
    ),
}

export const semaphore: Verb = {
  name: 'semaphore',
  summary: 'run a command, but no more than SEATS at the same time',
  operands: [{ name: 'KEY' }, { name: 'SEATS' }, COMMAND],
  options: HOLD_OPTIONS,
  examples: ['semaphore builds 4 "make test"'],
  notes: NOTES,
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  endsInOrder: true,
  run: (call) => {
    const seats = parseCount(call.input.operands[1]!, 'SEATS')
    return holdFor(call, call.input.operands[2], ({ coordination }, key, options) =>
      coordination.semaphore(key, seats, options),
    )
  },
}

export const lead: Verb = {
  name: 'lead',
  summary: 'run a command on one machine at a time, and on another one if that fails',
  operands: [{ name: 'KEY' }, { name: 'NAME' }, COMMAND],
  options: HOLD_OPTIONS,
  examples: ['lead scheduler "$(hostname)" ./scheduler'],
  notes: `${NOTES} To see which NAME leads, use: leader KEY`,
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  endsInOrder: true,
  run: (call) =>
    holdFor(call, call.input.operands[2], ({ coordination }, key, options) =>
      coordination.lead(key, String(call.input.operands[1]), options),
    ),
}

export const leader: Verb = {
  name: 'leader',
  summary: 'print the name of the current leader',
  operands: [{ name: 'KEY' }],
  options: [],
  examples: ['leader scheduler'],
  takesConsistency: false,
  takesKeyspace: true,
  async run({ connect, input, print }) {
    const client = await connect()
    const name = await client.coordination.leader(input.operands[0]!)
    await print(name === undefined ? '(nobody)' : String(name), { leader: toJson(name ?? null) })
    return name === undefined ? 'missing' : 'found'
  },
}

export const once: Verb = {
  name: 'once',
  summary: 'run a command, unless it has succeeded on any machine before',
  operands: [{ name: 'KEY' }, { name: 'COMMAND' }],
  options: [
    {
      name: 'keep',
      value: 'DURATION',
      summary: 'allow another run after this time (default: never)',
    },
    ...HOLD_OPTIONS,
  ],
  examples: ['once migration:42 ./migrate.sh', 'once report:monday ./report.sh --keep 1d'],
  notes:
    'If COMMAND is running on another machine, the verb waits. If it fails there, this one runs it. To run it again after a success, delete KEY.',
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  endsInOrder: true,
  async run(call) {
    const [key, command] = call.input.operands
    refuseEmpty(command!)
    const { ttlMs: leaseMs, ...options } = holdOptions(call)
    const ttlMs = call.input.durationMs('keep')
    const killing = killOptions(call)
    const client = await call.connect()
    let code: number | undefined
    try {
      await client.coordination.once(
        key!,
        async (held) => {
          code = await runHeld(call, held, command!, killing)
          if (code !== 0) throw new CommandFailed()
          return true
        },
        { ...options, leaseMs, ttlMs },
      )
    } catch (error) {
      if (!(error instanceof CommandFailed)) throw error
      return 'missing'
    }
    if (code === undefined) await call.print('(done before)', { ran: false })
    return 'found'
  },
}

class CommandFailed extends Error {}

async function holdFor(
  call: VerbCall,
  command: TextOrBytes | undefined,
  hold: (client: VerbClient, key: TextOrBytes, options: HoldOptions) => Promise<Held>,
): Promise<VerbOutcome> {
  const options = holdOptions(call)
  const killing = killOptions(call)
  if (command !== undefined) refuseEmpty(command)
  const client = await call.connect()
  const held = await hold(client, call.input.operands[0]!, options)
  try {
    if (command !== undefined) return outcomeOf(await runHeld(call, held, command, killing))
    await call.print(`OK (fence ${held.fence})`, { fence: String(held.fence) })
    await untilFired([call.request.signal, held.signal])
    if (held.signal.aborted) throw lostError(held)
    return 'found'
  } finally {
    await held.release()
  }
}

async function runHeld(
  call: VerbCall,
  held: Held,
  command: TextOrBytes,
  killing: KillOptions,
): Promise<number> {
  const environment = { CASSIO_FENCE: String(held.fence) }
  const stop = AbortSignal.any([call.request.signal, held.signal])
  const code = await call.runProgram(String(command), { ...killing, environment, stop })
  if (held.signal.aborted) throw lostError(held)
  return code
}

/** Maps any failure of the program to 'missing' (exit code 1). Codes 2 and 3 mean our errors. */
export function outcomeOf(exitCode: number): VerbOutcome {
  return exitCode === 0 ? 'found' : 'missing'
}

export function killOptions({ input, note }: VerbCall): KillOptions {
  return {
    killAfterMs: input.parsed('kill-after', parseKillAfter) ?? Number.POSITIVE_INFINITY,
    onKill: () => note(KILLED_MESSAGE, { type: 'warning', message: KILLED_MESSAGE }),
  }
}

function lostError({ signal }: Held): CassioError {
  const { code, message } = signal.reason as CassioError
  return new CassioError(
    code === 'CASSIO_UNAUTHORIZED' ? code : 'CASSIO_TIMEOUT',
    `the lock or seat was lost: ${message}`,
    {
      advice: 'Another holder may have taken it since. Check what was done, then try again.',
    },
  )
}

function untilFired(signals: readonly AbortSignal[]): Promise<void> {
  const any = AbortSignal.any([...signals])
  return new Promise((resolve) => {
    if (any.aborted) resolve()
    else any.addEventListener('abort', () => resolve())
  })
}

export function holdOptions({ input, request, note }: VerbCall): HoldOptions {
  return {
    signal: request.signal,
    onProblem: ({ code, message }) =>
      note(`the login has ended: ${message}`, { type: 'problem', code, message }),
    ttlMs: input.durationMs('ttl'),
    waitMs: input.durationMs('wait', 0),
  }
}

/** @throws CassioError CASSIO_INVALID for an empty command. */
export function refuseEmpty(command: TextOrBytes): void {
  if (String(command).trim() === '') throw invalid('COMMAND is empty')
}

/** @throws CassioError CASSIO_INVALID. */
export function parseCount(text: TextOrBytes, name: string): number {
  const count = Number(text)
  if (Number.isSafeInteger(count) && count > 0) return count
  throw invalid(`${name} must be a whole number of at least 1, not ${JSON.stringify(String(text))}`)
}
