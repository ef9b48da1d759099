import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { deepOnly } from '../tiers'

const ROOT = join(__dirname, '..', '..')

/** Uses what the README shows, and a type for which Node's own types are needed. */
const PROGRAM = `
import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { openStore } from '@cassiopeia/storage'

export async function main(): Promise<void> {
  const cluster = await startCluster({ simulated: true })
  const client = new CassioClient({ contactPoints: cluster.contactPoints, ports: cluster.clientPorts() })
  for await (const key of client.keys({ keyEncoding: 'buffer' })) key.toString('hex')
  // @ts-expect-error: a Buffer has no such method; one of an unknown type would have any.
  for await (const key of client.keys({ keyEncoding: 'buffer' })) key.missing()
  void openStore
}
`

describe('types: in a project of its own, after npm run build', () => {
  let project = ''
  beforeAll(() => {
    project = mkdtempSync(join(tmpdir(), 'cassiopeia-types-'))
    mkdirSync(join(project, 'node_modules'))
    symlinkSync(
      join(ROOT, 'node_modules', '@cassiopeia'),
      join(project, 'node_modules', '@cassiopeia'),
    )
  })
  afterAll(() => rmSync(project, { recursive: true, force: true }))

  // TypeScript 6 and later load no types that the project does not name.
  test.each(['es2020', ...deepOnly('esnext')])(
    '%s, strict, without settings for Node: are complete',
    (target) => {
      writeFileSync(join(project, 'program.mts'), PROGRAM)
      const options = ['--strict', '--noEmit', '--module', 'nodenext', '--target', target]
      const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc')
      const { stdout, stderr } = spawnSync(process.execPath, [tsc, ...options, 'program.mts'], {
        cwd: project,
        encoding: 'utf8',
      })
      expect(stderr + stdout.split('\n').slice(0, 20).join('\n')).toBe('')
    },
  )
})
