import type { Command } from 'commander'
import { VERB_NEEDS } from '../../../kv/src/cluster/access/needs/verbs'
import { makeProgram } from '../../src/program/program'
import { wordsOfShell } from '../../src/shell/builtins'
import { VERBS } from '../../src/verbs'
import { fakeIo } from '../fake-io'

function namesBelow(command: Command): string[] {
  return command.commands.flatMap((each) => {
    return [each.name(), ...namesBelow(each).map((name) => `${each.name()} ${name}`)]
  })
}

test('permissions: every command, verb and action has a row, and no row is unused', () => {
  const actions = VERBS.flatMap(({ name, operands }) => {
    return (operands[0]?.choices ?? []).map((action) => `${name} ${action}`)
  })
  const commands = namesBelow(makeProgram([], fakeIo(), () => {}))
  const all = new Set([...commands, ...actions, ...wordsOfShell()])
  expect(Object.keys(VERB_NEEDS).sort()).toEqual([...all].sort())
})
