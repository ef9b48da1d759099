import { execFile, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { rename, symlink, writeFile } from 'node:fs/promises'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { Duplex } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { connect } from 'node:tls'
import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { createAuthority, createClientCertificate, createNodeCertificate } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { type NodeOptions, startCluster } from '@cassiopeia/server'
import { Redis } from 'ioredis'
import { deepTest } from '../tiers'
import { RawConnection } from './sockets'
import { CLIENT_DEADLINES, Cleanup, DEADLINE_MS, LOCAL_HOST, until } from './world'

/** Nodes in this process, on real sockets, with the TLS clients that people use. */

const secret = 'a-secret-that-is-long-enough'
const PYTHON = process.env.CASSIO_TEST_PYTHON
const MB = 1_000_000
const NODE_DEADLINES = {
  handshakeTimeoutMs: DEADLINE_MS,
  frameTimeoutMs: DEADLINE_MS,
  respTimeoutMs: DEADLINE_MS,
}
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const testWith = (program: string | undefined) =>
  program !== undefined && spawnSync(program, ['--help']).error === undefined ? test : test.skip

/** @returns all output, whether or not the program has succeeded. */
function run(program: string, args: readonly (string | number)[], input = ''): Promise<string> {
  return new Promise((resolve) => {
    const env = { ...process.env, REDISCLI_AUTH: secret }
    const child = execFile(program, args.map(String), { env }, (_, out, errors) =>
      resolve(`${out}${errors}`),
    )
    child.stdin!.on('error', () => {}).end(input)
  })
}

async function start(nodes = 1, options: Partial<NodeOptions> = {}) {
  const node = { secret, tls: 'required', sync: 'none', partitionBits: 10, ...options } as const
  const cluster = await startCluster({ nodes, node: { ...NODE_DEADLINES, ...node } })
  cleanup.add(() => cluster.close())
  const ca = await cluster.ca()
  const caFile = join(await cleanup.directory(), 'ca.crt')
  await writeFile(caFile, ca)
  const address = cluster.contactPoints[0]!
  const { port } = parseAddress(address)
  const client = async (given: ClientOptions) => {
    const made = new CassioClient({ contactPoints: [address], ...CLIENT_DEADLINES, ...given })
    cleanup.add(() => made.disconnect())
    await made.connect()
    return made
  }
  const socket = () => {
    const made = connect({ host: LOCAL_HOST, port, ca }).on('error', () => {})
    cleanup.add(() => made.destroy())
    return made
  }
  return { cluster, ca, caFile, address, port, client, socket }
}

describe('tls: outside software', () => {
  testWith('openssl')(
    'tls: openssl s_client: verifies the chain and the name, strictly',
    async () => {
      const { address, caFile } = await start(1, { tlsNames: ['db.example'] })
      const args = [
        's_client',
        '-connect',
        address,
        '-CAfile',
        caFile,
        '-x509_strict',
        '-verify_return_error',
        '-quiet',
      ]
      const ask = (name: string) =>
        run('openssl', [...args, '-verify_hostname', name], `AUTH ${secret}\r\nPING\r\nQUIT\r\n`)
      expect(await ask('db.example')).toContain('+PONG')
      expect(await ask('other.example')).toContain('hostname mismatch')
    },
  )

  testWith('redis-cli')('tls: redis-cli: works with --tls, and is told to use it', async () => {
    const { port, caFile } = await start()
    const cli = (...args: string[]) => run('redis-cli', ['-h', LOCAL_HOST, '-p', port, ...args])
    expect(await cli('--tls', '--cacert', caFile, 'SET', 'k', 'v')).toBe('OK\n')
    expect(await cli('--tls', '--cacert', caFile, 'GET', 'k')).toBe('v\n')
    expect(await cli('GET', 'k')).toMatch(/CASSIO_TLS_REQUIRED .*--tls --cacert/)
    expect(await cli('--tls', 'GET', 'k')).toContain('certificate verify failed')
  })

  // docs/operating/tls.md warns of this. If a later redis-cli checks names, the warning needs its version.
  testWith('redis-cli')(
    'tls: a certificate for another name: redis-cli accepts it, the SDK does not',
    async () => {
      const directory = await cleanup.directory()
      const authority = createAuthority({ days: 1 })
      const { cert, key } = createNodeCertificate(authority, ['other.example'], { days: 1 })
      const ca = authority.cert
      const pathOf = (name: string) => join(directory, name)
      for (const [name, text] of Object.entries({ cert, key, ca })) {
        await writeFile(pathOf(name), text, { mode: 0o600 })
      }
      const files = { tlsCert: pathOf('cert'), tlsKey: pathOf('key') }
      const { port, caFile: otherCa, client } = await start(1, files)
      const ping = (caFile: string) =>
        run('redis-cli', ['-h', LOCAL_HOST, '-p', port, '--tls', '--cacert', caFile, 'PING'])
      expect(await ping(pathOf('ca'))).toBe('PONG\n')
      expect(await ping(otherCa)).toContain('certificate verify failed')
      await expect(client({ secret, tls: { ca } })).rejects.toThrow(/127\.0\.0\.1.*certificate/)
      await client({ secret, tls: { ca, servername: 'other.example' } })
    },
  )

  testWith('curl')('tls: curl: works with --cacert, and follows the redirect', async () => {
    const { address, port, caFile } = await start()
    const curl = (...args: string[]) =>
      run('curl', ['-sS', '--noproxy', '*', '--cacert', caFile, ...args])
    const key = ['-H', `Authorization: Bearer ${secret}`, `https://localhost:${port}/v1/keys/k`]
    await curl('-X', 'PUT', '-H', 'Content-Type: text/plain', '-d', 'a value', ...key)
    expect(await curl(...key)).toContain('a value')
    const followed = await curl(
      '-L',
      '-o',
      '/dev/null',
      '-w',
      '%{url_effective} %{http_code}',
      `http://${address}/v1/keys/k`,
    )
    expect(followed).toBe(`https://${address}/v1/keys/k 401`)
  })

  testWith('curl')('tls: curl: gets the version of HTTP that it offers', async () => {
    const { address, caFile } = await start()
    const args = ['-sS', '--noproxy', '*', '--cacert', caFile, '-w', '%{http_version} %{http_code}']
    const status = ['-H', `Authorization: Bearer ${secret}`, `https://${address}/v1/status`]
    for (const [flag, answer] of [
      ['--http2', /\n2 200$/],
      ['--http1.1', /\n1\.1 200$/],
      ['--http1.0', /\n1(\.1)? 200$/],
      ['--no-alpn', /\n1\.1 200$/],
    ] as const) {
      expect(await run('curl', [...args, flag, ...status])).toMatch(answer)
    }
  })

  testWith(PYTHON)('tls: redis-py: works with the CA, and checks the name', async () => {
    const { port, caFile } = await start()
    const script = `import os, sys, redis
r = redis.Redis('${LOCAL_HOST}', ${port}, password=os.environ['REDISCLI_AUTH'], ssl=True, ssl_ca_certs=sys.argv[1], ssl_check_hostname=True)
value = os.urandom(${MB})
print(r.set('k', value), r.get('k') == value)`
    expect(await run(PYTHON!, ['-c', script, caFile])).toBe('True True\n')
  })

  test('tls: ioredis: pipelines of values of 1 MB come back unchanged', async () => {
    const { port, ca } = await start()
    const redis = new Redis({ host: LOCAL_HOST, port, password: secret, tls: { ca } })
    cleanup.add(() => redis.disconnect())
    const values = Array.from({ length: 12 }, () => randomBytes(MB))
    await Promise.all(values.map((value, index) => redis.set(`k${index}`, value)))
    const read = await Promise.all(values.map((_, index) => redis.getBuffer(`k${index}`)))
    expect(read.map((value, index) => value!.equals(values[index]!))).toEqual(
      values.map(() => true),
    )
  })
})

describe('tls: connections', () => {
  test('tls: ALPN: HTTP/2 is preferred, and the first bytes decide whatever was named', async () => {
    const { port, ca } = await start()
    const ask = async (ALPNProtocols: string[]) => {
      const socket = connect({ host: LOCAL_HOST, port, ca, ALPNProtocols })
      await once(socket, 'secureConnect')
      socket.write('GET /live HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n')
      const answer = await socket.toArray().then(String, () => '')
      return [socket.alpnProtocol, answer.startsWith('HTTP/1.1 200')]
    }
    expect(await ask(['http/1.1', 'h2'])).toEqual(['h2', true])
    expect(await ask(['h2c', 'http/1.1'])).toEqual(['http/1.1', true])
    expect(await ask([])).toEqual([false, true])
    expect(await ask(['redis'])).toEqual([false, true])
  })

  test('tls: ALPN: the first message arrives byte by byte: HTTP/2 is agreed all the same', async () => {
    const { port, ca } = await start()
    const tcp = connectTcp({ host: LOCAL_HOST, port, noDelay: true })
    const slow = new Duplex({
      read() {},
      async write(bytes: Buffer, _encoding, done) {
        for (const byte of bytes) {
          tcp.write(Buffer.of(byte))
          await nextTurn()
        }
        done()
      },
    })
    tcp.on('data', (bytes) => slow.push(bytes)).on('error', () => {})
    const socket = connect({ socket: slow, host: LOCAL_HOST, ca, ALPNProtocols: ['h2'] })
    await once(socket, 'secureConnect').finally(() => tcp.destroy())
    expect(socket.alpnProtocol).toBe('h2')
  })

  deepTest(
    'tls: a slow reader while its value is overwritten: every answer is one whole value',
    async () => {
      const { client, socket } = await start(1, { memoryBytesMax: 32 << 20 })
      const writer = await client({ secret })
      const redis = socket()
      const set = (fill: number) =>
        `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${MB}\r\n${String(fill % 10).repeat(MB)}\r\n`
      const count = 40
      redis.write(`AUTH ${secret}\r\n${set(0)}${'GET k\r\n'.repeat(count)}QUIT\r\n`)
      await until('the value is there', () => writer.get('k'))
      const other = socket().resume()
      other.end(`AUTH ${secret}\r\n${Array.from({ length: 20 }, (_, fill) => set(fill)).join('')}`)
      await once(other, 'close')
      const answers = Buffer.concat(await redis.toArray())
        .toString('latin1')
        .split(`$${MB}\r\n`)
        .slice(1)
      const areWhole = answers.map((answer) => answer.startsWith(`${answer[0]!.repeat(MB)}\r\n`))
      expect(areWhole).toEqual(Array(count).fill(true))
    },
  )

  test('tls: an end in the middle of a command: the command has no effect', async () => {
    const { cluster, client, socket } = await start()
    const redis = socket()
    redis.write(`AUTH ${secret}\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9\r\nhalf`)
    await once(redis, 'data')
    redis.destroy()
    await until('it has closed', () => cluster.node(0).reports.status().clients === 0)
    expect(await (await client({ secret })).get('k')).toBeUndefined()
  })

  test('tls: a handshake that never ends, but never falls silent: closed', async () => {
    const { address } = await start(1, { handshakeTimeoutMs: 200 })
    const raw = await RawConnection.open(address, cleanup)
    raw.send(Buffer.of(0x16, 3, 1, 0x3f, 0))
    await until('it is closed', () => {
      raw.send('x')
      return raw.isClosed
    })
    expect(raw.received).toHaveLength(0)
  })

  deepTest(
    'tls: more connections than allowed: the others are served, and all are released',
    async () => {
      const { cluster, socket } = await start(1, { connectionsMax: 100 })
      const ask = async (each: ReturnType<typeof socket>) => {
        each.write(`AUTH ${secret}\r\n`)
        return String((await once(each, 'data'))[0])
      }
      const sockets = Array.from({ length: 100 }, socket)
      expect(new Set(await Promise.all(sockets.map(ask)))).toEqual(new Set(['+OK\r\n']))
      expect(await ask(socket())).toContain('max number of clients')
      for (const each of sockets) each.destroy()
      await until('all have closed', () => cluster.node(0).reports.status().clients === 0)
    },
  )

  test('tls: own files behind a link that is swapped: new ones serve, open connections stay', async () => {
    const directory = await cleanup.directory()
    const authority = createAuthority({ days: 100 })
    const install = async (days: number) => {
      const version = await cleanup.directory()
      const { cert, key } = createNodeCertificate(authority, [LOCAL_HOST], { days })
      for (const [name, text] of Object.entries({ cert, key, ca: authority.cert })) {
        await writeFile(join(version, name), text, { mode: 0o600 })
      }
      await symlink(version, join(directory, 'next'))
      await rename(join(directory, 'next'), join(directory, 'data'))
    }
    await install(10)
    const [tlsCert, tlsKey, tlsCa] = ['cert', 'key', 'ca'].map((name) =>
      join(directory, 'data', name),
    )
    const { cluster, client, port } = await start(2, {
      tlsCert,
      tlsKey,
      tlsCa,
      tlsPeers: 'certificate',
    })
    const node = cluster.node(0)
    const rules = [
      { do: 'certificate', isAccepted: true },
      { do: 'grant', kind: 'write', prefix: Buffer.from('a') },
    ]
    await node.onClientCall(
      'access',
      { do: 'add-user', name: 'ryan', rules },
      node.nowMs() + DEADLINE_MS,
    )
    const ca = authority.cert
    const ryan = await client({
      tls: { ca, ...createClientCertificate(authority, 'ryan', { days: 1 }) },
    })
    await ryan.set('a', randomBytes(MB))

    await install(50)
    expect(await node.reloadTls()).toEqual({ isChanged: true })
    const later = connect({ host: LOCAL_HOST, port, ca })
    await once(later, 'secureConnect')
    expect(Date.parse(later.getPeerCertificate().valid_to) - Date.now()).toBeGreaterThan(
      49 * 86_400_000,
    )
    later.destroy()
    expect(await ryan.get('a')).toHaveLength(MB)
    await expect(ryan.get('b')).rejects.toMatchObject({ code: 'CASSIO_FORBIDDEN' })
  })
})
