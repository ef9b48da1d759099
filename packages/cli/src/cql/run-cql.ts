import { Readable } from 'node:stream'
import { quoteName } from '@cassiopeia/cql'
import { nodePorts } from '@cassiopeia/env'
import { invalid } from '@cassiopeia/protocol'
import { isInteractive } from '../process/io'
import type { VerbCall, VerbOutcome } from '../verbs/verb'
import { CqlShell } from './cql-shell'
import { explained, openSession } from './open-session'
import { runPrompt } from './prompt'

/** `cassio cql`. Statements come from the argument, a file, standard input or a prompt. */
export async function runCql(call: VerbCall): Promise<VerbOutcome> {
  const { input, io } = call
  // `call.keyspace` does not tell `default` from no keyspace, but CQL does.
  const keyspace = input.text('keyspace') ?? call.keyspace
  const { signal } = call.request
  const [statement] = input.operands
  const file = input.text('file')
  if (input.flag('csv') && input.flag('json')) throw invalid('give --csv or --json, not both')
  if (statement !== undefined && file !== undefined) {
    throw invalid('give a statement or --file, not both')
  }
  // A script's unset variable must not wait for standard input, or pass for success.
  if (String(statement ?? file).trim() === '') throw invalid('the statement or file name is empty')
  if (statement === undefined && file === undefined && io === undefined) {
    throw invalid('in the shell, cql needs a statement or --file')
  }
  const session = await openSession(call, nodePorts())
  const shell = new CqlShell(call, session)
  try {
    if (keyspace !== undefined) await session.query(`USE ${quoteName(keyspace)}`)
    if (statement !== undefined) {
      await shell.runScript(Readable.from([statement]), undefined, signal)
      return shell.wasNotApplied ? 'missing' : 'found'
    }
    // A long session goes on when its first node is lost.
    await session.discover()
    if (file !== undefined && file !== '-') await shell.runFile(file, signal)
    else if (file === undefined && isInteractive(io!)) await runPrompt(shell, call, io!)
    else await shell.runScript(call.standardInput(), 'standard input', signal)
    return 'found'
  } catch (error) {
    throw explained(error)
  } finally {
    session.close()
  }
}
