import { invalid } from '@cassiopeia/protocol'
import { toJson } from '../../output/value'
import { killAfterFlag } from '../../process/kill-after'
import { exitCodeOf } from '../../process/signals'
import type { Verb, VerbOption } from '../verb'
import { holdOptions, killOptions, outcomeOf, parseCount, refuseEmpty } from './hold'

/** Verbs with which programs on different machines wait for each other. */

const WAIT: VerbOption = { name: 'wait', value: 'DURATION', summary: 'wait at most this long' }
const TTL: VerbOption = {
  name: 'ttl',
  value: 'DURATION',
  summary: 'a participant that is silent for this long no longer counts (default 30s)',
}

export const gate: Verb = {
  name: 'gate',
  summary: 'open or close a gate, or wait until it is open',
  operands: [{ name: 'KEY' }, { name: 'open|close|pass|state' }],
  options: [WAIT],
  examples: ['gate maintenance close', 'gate maintenance pass --wait 10m'],
  notes: 'pass waits until the gate is open. A new gate is closed.',
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  async run(call) {
    const [key, action] = call.input.operands
    const { signal, waitMs } = holdOptions(call)
    const wanted = parseAction(String(action), ['open', 'close', 'pass', 'state'])
    const it = (await call.connect()).coordination.gate(key!)
    if (wanted === 'open') await it.open()
    else if (wanted === 'close') await it.close()
    else if (wanted === 'pass') await it.pass({ signal, waitMs })
    else {
      const isOpen = await it.isOpen()
      await call.print(isOpen ? 'open' : 'closed', { open: isOpen })
      return isOpen ? 'found' : 'missing'
    }
    await call.print('OK', { ok: true })
    return 'found'
  },
}

export const event: Verb = {
  name: 'event',
  summary: 'signal an event, or wait for it',
  operands: [{ name: 'KEY' }, { name: 'signal|wait' }, { name: 'DETAILS', optional: true }],
  options: [
    WAIT,
    { name: 'after', value: 'COUNT', summary: 'wait until it has happened more often than this' },
  ],
  examples: ['event released signal v1.4', 'event released wait'],
  notes:
    'Both print how often the event has happened, and its latest details. Without --after, wait waits for the next time.',
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  async run(call) {
    const [key, action, details] = call.input.operands
    const after = call.input.wholeNumber('after', 0, Number.MAX_SAFE_INTEGER)
    const { signal, waitMs } = holdOptions(call)
    const isSignal = parseAction(String(action), ['signal', 'wait']) === 'signal'
    const it = (await call.connect()).coordination.event(key!)
    const happened = isSignal
      ? { count: await it.signal(details), details }
      : await it.next({ signal, waitMs, after })
    const text = happened.details === undefined ? '' : ` ${String(happened.details)}`
    await call.print(`${happened.count}${text}`, {
      count: happened.count,
      ...(happened.details !== undefined && { details: toJson(happened.details) }),
    })
    return 'found'
  },
}

export const barrier: Verb = {
  name: 'barrier',
  summary: 'wait until PARTIES participants have arrived, then continue together',
  operands: [{ name: 'KEY' }, { name: 'PARTIES' }],
  options: [WAIT, TTL],
  examples: ['barrier load-test 3 --wait 1m'],
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  endsInOrder: true,
  async run(call) {
    const [key, parties] = call.input.operands
    const count = parseCount(parties!, 'PARTIES')
    const options = holdOptions(call)
    await (await call.connect()).coordination.barrier(key!, count, options)
    await call.print('OK', { ok: true })
    return 'found'
  },
}

export const workers: Verb = {
  name: 'workers',
  summary: 'run a worker, list the workers, or end them one after the other',
  operands: [{ name: 'KEY' }, { name: 'COMMAND', optional: true }],
  options: [
    { name: 'name', value: 'NAME', summary: 'name of the worker in the list' },
    { name: 'drain', summary: 'end the workers that run now, one after the other' },
    WAIT,
    TTL,
    killAfterFlag(),
  ],
  examples: ['workers mail ./worker --name "$(hostname)"', 'workers mail', 'workers mail --drain'],
  notes: '--drain ends each worker with SIGTERM; --wait is then the time limit for each.',
  takesConsistency: false,
  takesKeyspace: true,
  isWrite: true,
  endsInOrder: true,
  async run(call) {
    const { input, print } = call
    const [key, command] = input.operands
    const options = holdOptions(call)
    const isDrain = input.flag('drain')
    if (isDrain && command !== undefined) throw invalid('give COMMAND or --drain, not both')
    const group = (await call.connect()).coordination.workers(key!)
    if (isDrain) {
      const onLeft = (name: unknown, left: number) =>
        call.note(`${String(name ?? 'a worker')} has ended, ${left} to go`)
      const { signal, waitMs } = options
      const count = await group.drain({ signal, waitMs, onLeft })
      await print(`${count} ended`, { ended: count })
      return 'found'
    }
    if (command === undefined) {
      const names = await group.names()
      for (const name of names) await print(String(name ?? '-'), { name: toJson(name ?? null) })
      return names.length > 0 ? 'found' : 'missing'
    }
    refuseEmpty(command)
    const killing = killOptions(call)
    const worker = await group.join(input.text('name'), options)
    const stopRequest = new AbortController()
    void worker.asked.then(() => stopRequest.abort())
    try {
      const stop = AbortSignal.any([call.request.signal, stopRequest.signal])
      const code = await call.runProgram(String(command), { ...killing, environment: {}, stop })
      return stopRequest.signal.aborted && code !== exitCodeOf('SIGKILL')
        ? 'found'
        : outcomeOf(code)
    } finally {
      await worker.release()
    }
  },
}

function parseAction<const Action extends string>(
  text: string,
  actions: readonly Action[],
): Action {
  const action = actions.find((each) => each === text.toLowerCase())
  if (action !== undefined) return action
  throw invalid(`expected ${actions.join(', ')}, not ${JSON.stringify(text)}`)
}
