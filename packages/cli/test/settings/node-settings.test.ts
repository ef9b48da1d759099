import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { NODE_OPTION_TABLE } from '@cassiopeia/server'
import { nodeInFile } from '../../src/settings/node-in-file'
import { withClusterSettings, withSettingsFile } from '../../src/settings/node-settings'

describe('settings in layers', () => {
  let directory: string
  let config: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-layers-'))
    config = join(directory, 'node.yaml')
    writeFileSync(config, 'rf: 2\nsecret-file: secret\nlisten: a:1\nlog-level: warn\n')
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  test('a secret in the environment: overrides the secret file in the settings', async () => {
    const read = async (given: object, environment: Record<string, string>) =>
      (await withSettingsFile({ config, ...given }, NODE_OPTION_TABLE, environment)).texts
    const fromFile = { secretFile: join(directory, 'secret'), rf: '2', listen: 'a:1' }
    expect(await read({}, {})).toMatchObject(fromFile)
    expect(await read({}, { CASSIO_SECRET: 's' })).not.toHaveProperty('secretFile')
    const other = { secretFile: 'other' }
    expect(await read(other, { CASSIO_SECRET: 's' })).toMatchObject(other)
  })

  test('given contact points: override those in the file', async () => {
    writeFileSync(config, 'members: [a:1, b:1]\nlisten: a:1\n')
    const read = async (given: object) =>
      (await withSettingsFile({ config, ...given }, NODE_OPTION_TABLE, {})).texts
    expect(await read({ join: 'c:1' })).toEqual({ config, join: 'c:1', listen: 'a:1' })
    expect(await read({ found: 'false' })).toMatchObject({ members: 'a:1,b:1' })
  })

  test("a client: contacts the file's own node first, then the members", async () => {
    const ask = (environment: Record<string, string> = {}) => nodeInFile(config, environment)
    const secretFile = join(directory, 'secret')
    expect(await ask()).toEqual({ addresses: ['a:1'], secretFile })
    const members = 'members: [10.0.0.1:9000, 10.0.0.2:9000]\n'
    writeFileSync(config, `listen: 0.0.0.0:9000\nadvertise: 10.0.0.1:9000\n${members}`)
    const others = ['10.0.0.1:9000', '10.0.0.2:9000']
    expect((await ask()).addresses).toEqual(['127.0.0.1:9000', ...others])
    writeFileSync(config, `listen: '[::]:9000'\n`)
    expect((await ask()).addresses).toEqual(['[::1]:9000', '127.0.0.1:9000'])
    writeFileSync(config, 'join: 10.0.0.1:9000')
    expect((await ask()).addresses).toEqual(['10.0.0.1:9000'])
    writeFileSync(config, 'rf: 1')
    await expect(ask()).rejects.toThrow(/names no node/)
  })

  test('cluster start: reads the cluster-wide settings, and leaves the rest to the nodes', async () => {
    const secretFile = join(directory, 'secret')
    const none = {}
    expect(await withClusterSettings({ config, data: 'd' }, none)).toEqual({
      ...{ config, data: 'd', rf: '2', secretFile },
    })
    expect(await withClusterSettings({ config, rf: '1' }, none)).toMatchObject({ rf: '1' })
    const withoutFile: Record<string, string> = { rf: '1' }
    expect(await withClusterSettings(withoutFile, none)).toEqual({ rf: '1' })
    writeFileSync(config, 'rf: two')
    await expect(withClusterSettings({ config }, none)).rejects.toThrow(/line 1: rf: expected/)
  })
})
