import { invalid } from '@cassiopeia/protocol'
import { renderValue } from '../../output/value'
import type { TextOrBytes } from '../../shell/parse'
import type { DeleteFoundRequest, VerbClient } from '../client'
import type { Verb, VerbCall, VerbOption, VerbOutcome } from '../verb'

/** The confirmation prompt shows a count of keys. Counting stops at this many. */
const COUNT_MAX = 10_000

const YES: VerbOption = Object.freeze({
  name: 'yes',
  summary: 'do not ask for confirmation, for scripts',
})

const NOTES =
  'Asks for confirmation first. Keys are deleted one by one. If an error stops this, repeat the command to delete ' +
  'the rest. Keys that are written in the meantime may or may not be ' +
  'deleted.'

/**
 * `delete-prefix` and `delete-all` are separate commands, because an empty prefix must not delete
 * everything: in a script, it may come from an unset variable.
 */
export const deletePrefix: Verb = {
  name: 'delete-prefix',
  summary: 'delete all keys with a prefix, after confirmation',
  operands: [{ name: 'PREFIX' }],
  options: [YES],
  examples: ['delete-prefix user:', 'delete-prefix session: --yes'],
  notes: NOTES,
  takesConsistency: true,
  takesKeyspace: true,
  isWrite: true,
  run(call) {
    const prefix = call.input.operands[0]!
    if (prefix.length === 0) throw invalid('the prefix is empty; delete-all deletes every key')
    return deleteFound(call, prefix, (client, options) => client.deletePrefix(prefix, options))
  },
}

export const deleteAll: Verb = {
  name: 'delete-all',
  summary: 'delete every key of a keyspace, after confirmation',
  operands: [],
  options: [YES],
  examples: ['delete-all', 'delete-all --yes'],
  notes: NOTES,
  takesConsistency: true,
  takesKeyspace: true,
  isWrite: true,
  run: (call) => deleteFound(call, '', (client, options) => client.deleteAll(options)),
}

async function deleteFound(
  call: VerbCall,
  prefix: TextOrBytes,
  run: (client: VerbClient, options: DeleteFoundRequest) => Promise<{ readonly deleted: number }>,
): Promise<VerbOutcome> {
  const { input, request, print, showProgress } = call
  if (!input.flag('yes') && call.ask === undefined) {
    const { name, operands } = input.verb
    const words = [name, ...operands.map((operand) => operand.name), '--yes']
    throw invalid(
      `${name} asks for confirmation, but there is no terminal`,
      `To skip the question, type: ${words.join(' ')}`,
    )
  }
  const client = await call.connect()
  const { requireKeys } =
    require('../../access/require-keys') as typeof import('../../access/require-keys')
  await requireKeys(call, 'write', prefix)
  if (!input.flag('yes') && !(await askToConfirm(call, client, prefix))) {
    await print('nothing was deleted', { deleted: 0 })
    return 'missing'
  }
  const onProgress = ({ deleted }: { readonly deleted: number }) => {
    showProgress(`${deleted} keys deleted`)
  }
  const { deleted } = await run(client, { ...request, onProgress })
  await print(`${countOf(deleted)} deleted`, { deleted })
  return 'found'
}

async function askToConfirm(
  call: VerbCall,
  client: VerbClient,
  prefix: TextOrBytes,
): Promise<boolean> {
  let found = 0
  for await (const _ of client.keys({ ...call.request, prefix, keyEncoding: 'buffer' })) {
    found += 1
    if (found > COUNT_MAX) break
  }
  const count = found > COUNT_MAX ? `more than ${COUNT_MAX} keys` : countOf(found)
  const { address } = client.clusterMap().members[0]!
  const { keyspace } = call
  const place = keyspace === undefined ? '' : ` in the keyspace ${keyspace}`
  const which =
    prefix.length === 0
      ? `every key${place} ${keyspace === undefined ? 'in the cluster of' : 'at'} ${address}`
      : `all${place} that begin with ${renderValue(prefix)}`
  const answer = await call.ask!(`Delete ${count}, ${which}? Type yes to continue: `)
  return answer.trim().toLowerCase() === 'yes'
}

function countOf(keys: number): string {
  return keys === 1 ? '1 key' : `${keys} keys`
}
