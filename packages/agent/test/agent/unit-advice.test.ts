import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CassioError } from '@cassiopeia/protocol'
import { withUnitAdvice } from '../../src/agent/unit-advice'

const textOf = (path: string) => readFileSync(join(__dirname, '../../../..', path), 'utf8')
const failure = (code: string) =>
  new CassioError('CASSIO_CONFIG', 'x cannot be written', {}, { cause: { code } })

const [, state] = /^StateDirectory=(.*)$/m.exec(textOf('packaging/cassiopeia-agent.service'))!
const PACKAGED = { STATE_DIRECTORY: `/var/lib/${state}` }

test('agent: the packaged service may not write a file: the advice is that of its manual', () => {
  const { advice } = withUnitAdvice(failure('EROFS'), PACKAGED, false)
  const commands = advice.split('\n').slice(1)
  expect(commands).toHaveLength(2)
  for (const path of ['packaging/agent.yaml', 'docs/guides/services.md']) {
    for (const command of commands) expect(textOf(path)).toContain(command.trim())
  }
  expect(withUnitAdvice(failure('EROFS'), PACKAGED, true).advice).toContain('ProtectSystem=no')
})

test('agent: another cause, or not the packaged service: no advice about the service', () => {
  const [missing, denied] = [failure('ENOTDIR'), failure('EACCES')]
  expect(withUnitAdvice(missing, PACKAGED, false)).toBe(missing)
  expect(withUnitAdvice(denied, {}, false)).toBe(denied)
})
