import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { IS_WINE, testIf, testOnUnix } from '../../../../../test/needs'
import { HAS_PROCESS_GROUPS, ProgramStopper } from '../../../src'
import { killWindowsTree } from '../../../src/node/process/process-tree'

const testWithTree = testIf(!IS_WINE, 'taskkill /t')

testWithTree('program stopper: a shell has started a program: both end', async () => {
  const program = 'console.log(1); setInterval(() => {}, 1000)'
  const options = { shell: true, detached: HAS_PROCESS_GROUPS }
  // The second command keeps sh from replacing itself by the program.
  const shell = spawn(`"${process.execPath}" -e "${program}" && echo ended`, options)
  await once(shell.stdout, 'data')
  const killing = { killAfterMs: Number.POSITIVE_INFINITY, onKill() {} }
  new ProgramStopper(shell, HAS_PROCESS_GROUPS, killing).stop('SIGTERM')
  // The pipes close only when the program has ended, too.
  const [code] = await once(shell, 'close')
  expect(code).not.toBe(0)
})

const testWithProc = testIf(process.platform === 'linux', '/proc')

testWithProc.each([
  ['is signalled', ':', Number.POSITIVE_INFINITY],
  ['is killed after the end of its parent', 'trap "" TERM', 50],
])('program stopper: a descendant in our group without the pipe %s', async (_, trap, afterMs) => {
  const shell = spawn(`sh -c '${trap}; echo started; exec sleep 60' 3>&-; true`, {
    shell: true,
    stdio: ['ignore', 'pipe', 'ignore', 'pipe'],
  })
  const stopper = new ProgramStopper(shell, false, { killAfterMs: afterMs, onKill() {} })
  const [exited, closed] = [once(shell, 'exit'), once(shell, 'close')]
  await once(shell.stdout!, 'data')
  stopper.stop('SIGTERM')
  await exited
  await stopper.finish()
  // Standard output closes only when the descendant has ended, too.
  expect(await closed).toEqual([null, 'SIGTERM'])
})

testOnUnix('sh')('process tree: taskkill fails: the child is killed, with a warning', async () => {
  const root = mkdtempSync(join(tmpdir(), 'cassio-taskkill-'))
  mkdirSync(join(root, 'System32'))
  const taskkill = join(root, 'System32', 'taskkill.exe')
  writeFileSync(taskkill, '#!/bin/sh\necho "$@" >> "$0.calls"\nexit 1\n', { mode: 0o755 })
  process.env.SystemRoot = root
  const warn = jest.spyOn(process, 'emitWarning').mockImplementation(() => {})
  const child = spawn('cat')
  killWindowsTree(child)
  expect(await once(child, 'exit')).toEqual([null, 'SIGKILL'])
  // Its pid may be another program's now.
  killWindowsTree(child)
  expect(readFileSync(`${taskkill}.calls`, 'utf8')).toBe(`/pid ${child.pid} /t /f\n`)
  expect(warn.mock.calls).toEqual([[expect.stringContaining('may still run'), expect.anything()]])
  rmSync(root, { recursive: true })
})
