import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { Cluster, cassio } from '../integration/processes'
import { CLIENT_DEADLINES, Cleanup } from '../integration/world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

test('smoke: TLS is required and a user has one grant: all else is refused', async () => {
  const directory = await cleanup.directory()
  const secret = { text: 'known to these three nodes', file: join(directory, 'secret') }
  await writeFile(secret.file, secret.text, { mode: 0o600 })
  const cluster = await Cluster.start(cleanup, { flags: ['--tls', 'required'] }, secret)
  const contact = ['--contact', cluster.addresses.join()]
  const asRoot = async (line: string) => {
    const args = [...line.split(' '), ...contact, '--secret-file', secret.file]
    const finished = await cassio(args, cleanup)
    expect(finished).toMatchObject({ code: 0 })
    return finished.stdout
  }
  const password = (await asRoot('users add ann')).trim()
  await asRoot('grant ann write orders/')

  const login = { contactPoints: cluster.addresses, user: 'ann', password, ...CLIENT_DEADLINES }
  const { stdout: ca } = await cassio(['cert', 'ca', '--secret-file', secret.file], cleanup)
  const ann = new CassioClient({ ...login, tls: { ca } })
  cleanup.add(() => ann.disconnect())
  await ann.connect()
  await ann.set('orders/1', 'book')
  expect(await ann.get('orders/1')).toBe('book')
  await expect(ann.get('salaries')).rejects.toMatchObject({ code: 'CASSIO_FORBIDDEN' })
  const plain = cluster.newClient({ tls: false })
  await expect(plain.connect()).rejects.toMatchObject({ code: 'CASSIO_TLS_REQUIRED' })
})
