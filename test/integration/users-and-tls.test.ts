import { execFile, spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { copyFileSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { connect } from 'node:tls'
import { parseAddress } from '@cassiopeia/protocol'
import { deepTest } from '../tiers'
import { placeForCluster } from './local-clusters'
import { CASSIO, Cluster, runScript } from './processes'
import { Cleanup, COMMAND_DEADLINES, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** A writer without pauses would take the processor from the nodes that start. */
const WRITE_EVERY_MS = 5

const hasTools =
  /--tls/.test(spawnSync('redis-cli', ['--help'], { encoding: 'utf8' }).output?.join('') ?? '') &&
  spawnSync('curl', ['--version']).status === 0

/** Returns a function that runs a line in the system's shell, as a user in `directory` would. */
function terminalIn(directory: string) {
  symlinkSync(CASSIO, join(directory, 'cassio'))
  const env = { PATH: `${directory}:${process.env.PATH}`, ...COMMAND_DEADLINES }
  return (line: string) =>
    new Promise<string>((resolve) => {
      const child = execFile('sh', ['-c', line], { cwd: directory, env }, (error, out, errors) => {
        resolve(`${out}${errors}${error ? `exit ${error.code}` : ''}`.trim())
      })
      child.stdin!.end()
    })
}

describe('users and TLS, as a person sets them up', () => {
  const withTools = hasTools ? test : test.skip
  withTools('cluster start --tls: what it prints works, for root, a user and a token', async () => {
    const { data, base } = await placeForCluster(cleanup)
    const directory = join(data, '..')
    const type = terminalIn(directory)
    const printed = await type(
      `cassio cluster start --tls --detach --data first --base-port ${base}`,
    )
    cleanup.add(() => type('cassio cluster stop --data first'))
    expect(printed).toContain(`its console, for a browser: https://127.0.0.1:${base}/`)
    const [redis, curl, sdk] = printed.match(/(?<=^ {2}).*/gm)!
    expect(await type(`${redis} set orders/1 book`)).toBe('OK')
    expect(JSON.parse(await type(curl!)).members).toHaveLength(3)
    const script = `import { readFileSync } from 'node:fs'
      import { CassioClient } from '@cassiopeia/client'
      process.chdir(${JSON.stringify(directory)})
      ${sdk}
      console.log(await client.get('orders/1'))
      await client.disconnect()`
    expect((await runScript(script, 'module', cleanup)).stdout).toBe('book\n')
    expect(await type(`redis-cli -h 127.0.0.1 -p ${base} ping`)).toContain('CASSIO_TLS_REQUIRED')

    await type('cassio users add ryan > password && cassio grant ryan write orders/')
    const ryan = 'cassio --user ryan --password-file password'
    expect(await type(`${ryan} set orders/2 pen`)).toBe('OK')
    expect(await type(`${ryan} get salaries`)).toMatch(/CASSIO_FORBIDDEN.*exit 2$/s)
    const redisAsRyan = `${redis!.replace('first/secret', 'password')} --user ryan`
    expect(await type(`${redisAsRyan} get orders/2`)).toBe('pen')

    await type('cassio token --user ryan --expires 30d > token')
    await type('cassio token narrow --read-only --prefix orders/ --expires 1h < token > narrow')
    const get = curl!.replace('first/secret', 'narrow').replace('status', 'keys/orders/2')
    expect(await type(get)).toBe('pen')
    expect(await type('cassio set orders/2 ink --token-file narrow')).toContain('CASSIO_FORBIDDEN')
    expect(await type('cassio token revoke < token')).toMatch(/^the token \w+ is revoked$/)
    expect(await type(get)).toContain('CASSIO_UNAUTHORIZED')
    expect(await type('cassio token')).toMatch(/^cassio1\.\S+\nwarning: this token can read/)

    // The directory takes its secret along, and a later start needs no flag.
    await type('cassio cluster stop --data first')
    renameSync(join(directory, 'first'), data)
    expect(await type('cassio cluster start --detach --data cluster')).toContain('accepts only TLS')
    expect(await type(`${ryan} get orders/2`)).toBe('"pen"')
  })

  deepTest('a new secret, node by node, then tls require: no write fails', async () => {
    const directory = await cleanup.directory()
    const type = terminalIn(directory)
    await type('cassio secret > old && cassio secret > new')
    const [old, next] = [join(directory, 'old'), join(directory, 'new')]
    const textOf = (path: string) => readFileSync(path, 'utf8').trim()
    const flags = ['--sync', 'none']
    const cluster = await Cluster.start(cleanup, { flags }, { text: textOf(old), file: old })
    let writer = await cluster.client()
    let written = 0
    let isOver = false
    const writing = (async () => {
      for (; !isOver; written += 1) {
        await writer.set(`key-${written}`, written)
        await pause(WRITE_EVERY_MS)
      }
    })()
    writing.catch(() => {})
    cleanup.add(() => {
      isOver = true
    })
    const restartAll = async (...more: string[]) => {
      for (const node of cluster.nodes) {
        await node.stop()
        node.start(undefined, more)
        await until(`${node.address} is ready`, async () => {
          return (await fetch(`http://${node.address}/ready`)).ok
        })
      }
    }
    await restartAll('--secret-file', old, '--secret-file-also', next)
    await restartAll('--secret-file', next, '--secret-file-also', old)
    writer = await cluster.client({ secret: textOf(next) })
    await restartAll('--secret-file', next)
    const contact = `--contact ${cluster.addresses.join()}`
    expect(await type(`cassio tls require --yes ${contact} --secret-file new`)).toContain(
      'required',
    )
    isOver = true
    await writing
    const keys = Array.from({ length: written }, (_, n) => `key-${n}`)
    expect(await writer.getMany(keys)).toEqual(keys.map((_, n) => n))
    expect(await type(`cassio get key-0 ${contact} --secret-file old`)).toContain('UNAUTHORIZED')
    for (const { allLogs } of cluster.nodes) {
      expect([old, next].filter((path) => allLogs.includes(textOf(path)))).toEqual([])
    }
  })

  test('a renewed certificate: the node uses it after SIGHUP', async () => {
    const directory = await cleanup.directory()
    const type = terminalIn(directory)
    const create = 'cassio cert create-node 127.0.0.1 --name'
    await type(`cassio cert create-ca && ${create} node && ${create} renewed`)
    const path = (name: string) => join(directory, 'certs', name)
    const settings = join(directory, 'node.yaml')
    writeFileSync(settings, 'tls-cert: certs/node.crt\ntls-key: certs/node.key\n')
    const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1, flags: ['--config', settings] })
    const node = cluster.nodes[0]!
    for (const ending of ['crt', 'key'])
      copyFileSync(path(`renewed.${ending}`), path(`node.${ending}`))
    process.kill(node.pid, 'SIGHUP')
    await until('the reload', () => node.log.some(({ event }) => event === 'TLS files loaded'))
    const socket = connect({ ...parseAddress(node.address), ca: readFileSync(path('ca.crt')) })
    await once(socket, 'secureConnect')
    const { fingerprint256 } = socket.getPeerCertificate()
    socket.destroy()
    expect(fingerprint256).toBe(
      new X509Certificate(readFileSync(path('renewed.crt'))).fingerprint256,
    )
  })
})
