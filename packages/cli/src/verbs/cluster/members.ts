import { invalid, type MembersRequest, parseSelector, withSelected } from '@cassiopeia/protocol'
import { askStatus } from '../../members/ask-status'
import { askVoters } from '../../members/ask-voters'
import { beginChange, withAdviceIfUnknown } from '../../members/begin-change'
import { followMove } from '../../members/follow-move'
import { parseRequest, withWholeAddresses } from '../../members/read-request'
import { planByMachine } from '../../output/machines'
import {
  adviseOnMembers,
  renderAutopilot,
  renderMemberList,
  renderMembersPlan,
  renderMove,
  renderMoveProgress,
  renderRemovalSetting,
} from '../../output/members'
import { renderProblems } from '../../output/problems'
import { toJson } from '../../output/value'
import type { CallRequest, VerbClient } from '../client'
import type { Verb, VerbCall, VerbOutcome } from '../verb'

const NODES = Object.freeze({ value: 'HOST:PORT', many: true })
const DATACENTERS = Object.freeze({ value: 'DATACENTER', many: true })

export const members: Verb = {
  name: 'members',
  summary: 'list the members, or add and remove nodes of a running cluster',
  operands: [],
  options: [
    {
      name: 'select',
      value: 'NAME=VALUE',
      many: true,
      summary: 'list only those with this label, rack, datacenter, state or role',
    },
    { ...NODES, name: 'add', summary: 'move a share of the data to nodes that have joined' },
    { ...NODES, name: 'drain', summary: 'move all data away from nodes, and stop them' },
    { ...NODES, name: 'remove', summary: 'remove dead nodes that will not return' },
    {
      name: 'replace',
      value: 'OLD=NEW',
      many: true,
      summary: 'replace members by nodes that have joined',
    },
    {
      name: 'weight',
      value: 'NODE=N',
      many: true,
      summary: 'relative share of the data (default 1)',
    },
    { name: 'rf', value: 'N', summary: 'replicas of each key; or by datacenter: east=3,west=3' },
    { ...DATACENTERS, name: 'home', summary: 'the datacenters that decide at QUORUM' },
    { ...DATACENTERS, name: 'lost', summary: 'give up datacenters whose nodes have stopped' },
    {
      name: 'place',
      value: 'NODE=DC/RACK',
      many: true,
      summary: 'correct these names, before the first --rf by datacenter',
    },
    { name: 'accept-loss', summary: 'continue even if all replicas of some writes may be lost' },
    {
      name: 'remove-dead-after',
      value: 'DURATION',
      summary: 'from now on remove a node that is dead for this long; off by default',
    },
    { name: 'cancel', summary: 'undo the change that is in progress' },
    { name: 'plan', summary: 'only show what would move' },
    { name: 'yes', summary: 'do not ask for confirmation, for scripts' },
    { name: 'wait', summary: 'wait until the change in progress is complete' },
  ],
  examples: [
    'members',
    'members --select disk=ssd,rack=r1,state=alive',
    'members --add 10.0.0.4:9000 --drain 10.0.0.1:9000',
    'members --replace 10.0.0.2:9000=10.0.0.5:9000',
    'members --remove 10.0.0.3:9000 --rf 2 --plan',
    'members --add west --rf west=3',
    'members --drain west --rf west=0',
    'members --lost east --home west --accept-loss',
    'members --remove-dead-after 30m',
    'members --cancel',
  ],
  notes:
    'A new node must join first: cassio node --join 10.0.0.1:9000 --data DIR. With --add there, it takes its share by itself. Several options make one change, which ' +
    'moves as little data as possible. Name nodes by address, or by the beginning of an id. The name of a ' +
    'datacenter stands for all its nodes, and --rf changes only the datacenters that it names. The verb shows what will ' +
    'move, asks for confirmation, and then shows the progress. After Ctrl-C the move continues; members without ' +
    'options shows its progress.',
  takesConsistency: false,
  isWrite: true,
  async run(call) {
    const { input } = call
    const requested = parseRequest(input)
    if (requested !== undefined && input.flag('cancel'))
      throw invalid('--cancel cannot be combined with a change')
    if (requested === undefined && input.flag('plan')) {
      throw invalid('--plan shows what a change would move; give one, such as --add HOST:PORT')
    }
    if (input.values('select').length > 0 && (requested !== undefined || input.flag('cancel'))) {
      throw invalid('--select only lists members, and cannot be combined with a change')
    }
    if (requested?.removeDeadAfterMs !== undefined) return setRemoval(call, requested)
    if (requested !== undefined) return change(call, requested)
    return input.flag('cancel') ? cancel(call) : list(call)
  },
}

async function list(call: VerbCall): Promise<VerbOutcome> {
  const { input, style, print, note } = call
  const conditions = input.values('select')
  const isSelected = parseSelector(conditions.length > 0 ? conditions.join(',') : undefined)
  const client = await call.connect()
  const status = await askStatus(client, call.request)
  const selected = withSelected(status, isSelected)
  const { members, machines } = selected
  const move = status.move ?? null
  // Of all problems, show only a lost quorum, because changing the members can fix it.
  const problems = (status.problems ?? []).filter(({ kind }) => kind === 'no-quorum')
  const parts = [
    renderProblems(problems, style),
    members.length > 0 ? renderMemberList(selected, style) : 'no member matches',
    move === null ? '' : renderMove(move),
    renderAutopilot(status),
  ].filter((part) => part !== '')
  const { epoch, replicationFactor, scheme, removeDeadAfterMs, automaticChanges } = status
  await print(
    parts.join('\n\n'),
    toJson({
      epoch,
      replicationFactor,
      ...(scheme && { scheme }),
      members,
      ...(machines && { machines }),
      move,
      ...(removeDeadAfterMs && { removeDeadAfterMs }),
      ...(automaticChanges && { automaticChanges }),
    }),
  )
  if (move === null) for (const advice of adviseOnMembers(status)) note(advice)
  if (move !== null && input.flag('wait')) await showMoveUntilDone(call, client, epoch)
  return members.length > 0 ? 'found' : 'missing'
}

/** Needs no confirmation, because no data moves before the time has passed. */
async function setRemoval(call: VerbCall, change: MembersRequest): Promise<VerbOutcome> {
  if (call.input.flag('plan'))
    throw invalid('--remove-dead-after moves no data, so it has no --plan')
  const client = await call.connect()
  const answer = await askVoters(client, { action: 'change', change }, call.request)
  const { epoch, removeDeadAfterMs = null } = answer
  await call.print(renderRemovalSetting(answer), { epoch, removeDeadAfterMs })
  return 'found'
}

async function change(call: VerbCall, given: MembersRequest): Promise<VerbOutcome> {
  const { input, print, style } = call
  const needsConfirmation = !input.flag('yes') && !input.flag('plan')
  if (needsConfirmation && call.ask === undefined) {
    const advice = 'Add --yes to make the change, or --plan to only show it.'
    throw invalid('members asks for confirmation, but there is no terminal', advice)
  }
  const client = await call.connect()
  const requested = withWholeAddresses(given, client.clusterMap().members)
  for (;;) {
    const planned = await askVoters(client, { action: 'plan', change: requested }, call.request)
    const plan = planByMachine(planned.plan!, client.clusterMap().members)
    await print(renderMembersPlan(plan, style), toJson(planned))
    if (input.flag('plan')) return 'found'
    if (needsConfirmation && !isYes(await call.ask!('Make this change? [y/N] '))) {
      await print('nothing was changed', { changed: false })
      return 'missing'
    }
    const begun = await beginChange(client, requested, planned, call.request)
    if (begun !== undefined) return showMoveUntilDone(call, client, begun.epoch)
    call.note('The members have changed since. The new plan is:')
  }
}

function isYes(answer: string): boolean {
  return /^\s*y(es)?\s*$/i.test(answer)
}

async function cancel(call: VerbCall): Promise<VerbOutcome> {
  const client = await call.connect()
  const { epoch } = await askVoters(client, { action: 'cancel' }, call.request).catch((error) => {
    throw withAdviceIfUnknown(error)
  })
  call.note('cancelled: data that has moved is moved back')
  return showMoveUntilDone(call, client, epoch)
}

async function showMoveUntilDone(
  call: VerbCall,
  client: VerbClient,
  epoch: number,
): Promise<VerbOutcome> {
  const { request, note, showProgress, print } = call
  const sayMoveContinues = () => note('the move continues; see its progress with: cassio members')
  request.signal.addEventListener('abort', sayMoveContinues, { once: true })
  try {
    await followMove(client, epoch, request as CallRequest, (move) => {
      showProgress(renderMoveProgress(move))
    })
  } finally {
    request.signal.removeEventListener('abort', sayMoveContinues)
  }
  await print('all data is in place', { epoch, move: null })
  return 'found'
}
