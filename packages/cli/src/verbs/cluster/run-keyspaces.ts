import {
  invalid,
  type KeyspaceAnswer,
  type KeyspaceSettings,
  noKeyspaceError,
  parseConsistencyLevel,
} from '@cassiopeia/protocol'
import { splitList } from '../../commands/node-flags'
import { followMove } from '../../members/follow-move'
import { readReplicas } from '../../members/read-request'
import { renderKeyspaces } from '../../output/keyspaces'
import { renderMoveProgress } from '../../output/members'
import { parseBytes, parseDuration } from '../../output/units'
import type { VerbCall, VerbInput, VerbOutcome } from '../verb'

type Action = 'create' | 'drop' | 'undrop' | 'purge' | 'change'

const SETTINGS = ['rf', 'home', 'level', 'ttl', 'quota']
/** For each action, the other options that may be given with it. */
const OPTIONS: Readonly<Record<Action, readonly string[]>> = {
  create: [...SETTINGS, 'hash-tags', 'wait'],
  drop: ['purge', 'yes'],
  undrop: ['as'],
  purge: ['yes'],
  change: [...SETTINGS, 'wait'],
}

export async function runKeyspaces(call: VerbCall): Promise<VerbOutcome> {
  const client = await call.connect()
  const keyspaces = await client.keyspaces.list({ ...call.request, sizes: true })
  await call.print(renderKeyspaces(keyspaces, call.style), { keyspaces })
  return 'found'
}

export async function runKeyspace(call: VerbCall): Promise<VerbOutcome> {
  const { input, request } = call
  const name = String(input.operands[0])
  const action = actionOf(input)
  const settings = settingsOf(input)
  const isPurge = input.flag('purge')
  if (action === 'drop' && isPurge && !(await askToConfirm(call, name))) {
    await call.print('nothing was changed', { changed: false })
    return 'missing'
  }
  const { keyspaces } = await call.connect()
  switch (action) {
    case 'create': {
      const options = { ...request, ...settings, hashTags: input.flag('hash-tags') }
      return report(call, `created ${name}`, await keyspaces.create(name, options))
    }
    case 'drop': {
      const answer = await keyspaces.drop(name, { ...request, purge: isPurge })
      if (isPurge) return report(call, `purged ${name}`, answer)
      const next = `cassio keyspace ${name}`
      call.note(`Its data stays. Restore it by ${next} --undrop, or delete it by ${next} --purge`)
      return report(call, `dropped ${name}`, answer)
    }
    case 'undrop': {
      const answer = await keyspaces.undrop(name, { ...request, as: input.text('as') })
      return report(call, `restored ${input.text('as') ?? name}`, answer)
    }
    case 'purge':
      return report(call, `purged ${name}`, await keyspaces.purge(name, request))
    case 'change':
      if (!SETTINGS.some((option) => input.flag(option))) return show(call, name)
      return report(
        call,
        `changed ${name}`,
        await keyspaces.change(name, { ...request, ...settings }),
      )
  }
}

/** @throws CassioError CASSIO_INVALID if an option does not belong to the action. */
function actionOf(input: VerbInput): Action {
  const action = (Object.keys(OPTIONS) as Action[]).find((each) => input.flag(each)) ?? 'change'
  const stray = input.verb.options.find(
    ({ name }) => input.flag(name) && name !== action && !OPTIONS[action].includes(name),
  )?.name
  if (stray === undefined) return action
  if (action !== 'change') throw invalid(`--${stray} cannot be combined with --${action}`)
  const [needed] = Object.entries(OPTIONS).find(([, options]) => options.includes(stray))!
  throw invalid(`--${stray} needs --${needed}`)
}

function settingsOf(input: VerbInput): KeyspaceSettings {
  const { replicationFactor, factors } = readReplicas(input)
  const orNone = <Value>(name: string, parse: (text: string) => Value) =>
    input.parsed(name, (text) => (/^(none|never)$/i.test(text) ? null : parse(text)))
  return {
    replicationFactor,
    factors,
    home: input.parsed('home', splitList),
    level: orNone('level', parseConsistencyLevel),
    ttlMs: orNone('ttl', parseDuration),
    quotaBytes: orNone('quota', parseBytes),
  }
}

async function askToConfirm({ input, ask }: VerbCall, name: string): Promise<boolean> {
  if (input.flag('yes')) return true
  if (ask === undefined) {
    const advice = 'Add --yes, or leave out --purge to keep the data.'
    throw invalid('--drop --purge asks for confirmation, but there is no terminal', advice)
  }
  return /^\s*y(es)?\s*$/i.test(await ask(`Delete all data of ${name} for good? [y/N] `))
}

async function show(call: VerbCall, name: string): Promise<VerbOutcome> {
  const client = await call.connect()
  if (call.input.flag('wait')) await showMoveUntilDone(call, 0)
  const all = await client.keyspaces.list({ ...call.request, sizes: true })
  const named = all.filter((each) => each.name === name)
  if (named.length === 0) {
    const keyspaces = all.filter(({ id, isDropped }) => id !== 0 && !isDropped)
    const listed = keyspaces.map((each) => ({ name: each.name, id: each.id, replicationFactor: 1 }))
    throw noKeyspaceError({ keyspaces: listed }, JSON.stringify(name))
  }
  const keyspace = named.find(({ isDropped }) => !isDropped) ?? named[0]
  await call.print(renderKeyspaces(named, call.style), { keyspace })
  return 'found'
}

async function report(call: VerbCall, done: string, answer: KeyspaceAnswer): Promise<VerbOutcome> {
  const { epoch, keyspace, pending } = answer
  const isShown = keyspace !== null && !keyspace.isDropped
  await call.print(isShown ? `${done}\n${renderKeyspaces([keyspace], call.style)}` : done, answer)
  if (pending.length > 0) call.note(`These members will follow later: ${pending.join(', ')}`)
  if (call.input.flag('level') && keyspace?.level?.startsWith('LOCAL_')) {
    call.note(
      'With several datacenters, SDK clients and commands now fail in this keyspace unless they ' +
        'name their datacenter, or another consistency level.',
    )
  }
  if (!isShown || keyspace.movingPartitions === 0) return 'found'
  if (call.input.flag('wait')) await showMoveUntilDone(call, epoch)
  else call.note('Its data moves now. See the progress with: cassio members --wait')
  return 'found'
}

async function showMoveUntilDone(call: VerbCall, epoch: number): Promise<void> {
  await followMove(await call.connect(), epoch, call.request, (move) =>
    call.showProgress(renderMoveProgress(move)),
  )
}
