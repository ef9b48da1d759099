import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createAuthority, createClientCertificate, nodePorts } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { ON_KEYS, withKeys } from '../../packages/redis/test/permissions/examples'
import { Cluster } from '../integration/processes'
import { Cleanup } from '../integration/world'
import { deepTest } from '../tiers'
import { RawRedis, run, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
const SECRET = `secret-${randomBytes(12).toString('hex')}`
const PYTHON = process.env.CASSIO_TEST_PYTHON
const testPython = PYTHON === undefined ? test.skip : test
const CA = createAuthority({ days: 2 })

let address: string
let root: RawRedis

async function addUser(name: string, rules: string): Promise<string> {
  expect(await root.ask('ACL', 'SETUSER', name, 'on', '>pw', ...rules.split(' '))).toBe('OK')
  return `redis://${name}:pw@${address}`
}

beforeAll(async () => {
  const directory = await cleanup.directory()
  const [file, ca] = [join(directory, 'secret'), join(directory, 'ca.crt')]
  await writeFile(file, SECRET, { mode: 0o600 })
  await writeFile(ca, CA.cert)
  const plan = { nodes: 1, rf: 1, flags: ['--tls-ca', ca] }
  address = (await Cluster.start(cleanup, plan, { text: SECRET, file })).addresses[0]!
  root = await RawRedis.open(address)
  cleanup.add(() => root.close())
  await root.ask('AUTH', SECRET)
})
afterAll(() => cleanup.run())

describe('conformance: users', () => {
  test('conformance: ioredis and node-redis as a user: reach its keys and no others', async () => {
    const url = await addUser('app', '~app:* +@all')
    const ioredis = new Redis(url)
    cleanup.add(() => ioredis.disconnect())
    expect(await ioredis.set('app:a', '1')).toBe('OK')
    await expect(ioredis.get('other')).rejects.toThrow(/^NOPERM/)
    for (const version of [2, 3] as const) {
      const client = await createClient({ url, RESP: version }).connect()
      cleanup.add(() => client.destroy())
      expect([await client.aclWhoAmI(), await client.get('app:a')]).toEqual(['app', '1'])
      await expect(client.get('other')).rejects.toThrow(/^NOPERM/)
    }
  })

  test('conformance: a client certificate: logs its user in without AUTH, if the user allows it', async () => {
    const ca = await nodePorts().network.tls!.authorities([SECRET])
    const whoami = async (authority: typeof CA) => {
      const tls = { ca, ...createClientCertificate(authority, 'device', { days: 1 }) }
      const options = { tls, enableReadyCheck: false, retryStrategy: () => null }
      const client = new Redis({ ...parseAddress(address), ...options }).on('error', () => {})
      const ask = () => client.acl('WHOAMI').catch((error: Error) => error.message)
      const first = await ask()
      await client.call('RESET').catch(() => {})
      const answers = [first, await ask()]
      client.disconnect()
      return answers
    }
    await addUser('device', '+@all')
    expect((await whoami(CA))[0]).toMatch(/^NOAUTH/)
    await addUser('device', 'certificate')
    expect(await whoami(CA)).toEqual(['device', 'device'])
    expect(await whoami(createAuthority({ days: 2 }))).not.toContain('device')
  })

  testWith('redis-cli')('conformance: redis-cli --user: logs in', async () => {
    await addUser('cli', '~cli:* +@all')
    const { host, port } = parseAddress(address)
    const args = ['-h', host, '-p', String(port), '--user', 'cli', '--pass', 'pw']
    const output = await run('redis-cli', [...args, '--no-auth-warning'], 'SET cli:a 1\nGET b\n')
    expect(output).toMatch(/^OK\nNOPERM .* cassio grant cli read PREFIX/)
  })

  testWith('redis-server')('conformance: ACL: answers as Redis does', async () => {
    const redis = await RawRedis.open(await startRedis(cleanup))
    cleanup.add(() => redis.close())
    const alike = async (line: string) => {
      const words = line.split(' ')
      const [ours, theirs] = [await root.reply(...words), await redis.reply(...words)]
      expect([line, ours.raw]).toEqual([line, theirs.raw])
    }
    const lines = `SETUSER u on ~a* %R~b* &c* +@all; GETUSER none; WHOAMI; DRYRUN u get a
      DRYRUN u set b 1; DRYRUN u publish x y; DRYRUN u get; DRYRUN u none; DRYRUN none get a
      DELUSER default; DELUSER none; CAT none; GENPASS 0; LOG x; LOG RESET; LOG; SETUSER u none
      SETUSER u #ab; SETUSER u +none; SETUSER u %X~a*; GETUSER; NONE; SETUSER r %R~* +@all
      SETUSER w %W~* +@all`
    for (const line of lines.split(/\s*[;\n]\s*/)) await alike(`ACL ${line}`)
    // Later versions of Redis have more flags.
    const rules = async (server: RawRedis) =>
      ((await server.ask('ACL', 'GETUSER', 'u')) as unknown[]).slice(2)
    expect(await rules(root)).toEqual(await rules(redis))

    // What Redis refuses to a user that only reads or only writes is refused here, too.
    for (const user of ['r', 'w']) {
      for (const example of ON_KEYS) {
        const words = ['ACL', 'DRYRUN', user, ...withKeys(example, () => '')]
        const theirs = await redis.ask(...words)
        if (theirs === 'OK' || theirs instanceof Error) continue
        expect([words, await root.ask(...words)]).toEqual([words, expect.stringMatching(/no perm/)])
      }
    }
  })

  testPython('conformance: the ACL helpers of redis-py: parse the replies', async () => {
    const args = [join(__dirname, 'acl.py'), `redis://default:${SECRET}@${address}`]
    const found = {
      whoami: 'py',
      set: true,
      refused: true,
      rules: [true, ['-@all', '+@read', '+@write'], ['~py:*'], ['&py:*']],
      log: ['key', 'other', 'py'],
      list: expect.stringMatching(/^user \w+ o/),
      others: [true, 64, true, 1],
    }
    const output = await run(PYTHON!, args)
    expect(output.startsWith('[') ? JSON.parse(output) : output).toEqual([found, found])
  })

  deepTest('conformance: BullMQ as a user with one prefix: works', async () => {
    const url = await addUser('bullmq', '~bull:conformance:* +@all -@dangerous')
    const output = await run(process.execPath, [join(__dirname, 'software.mjs'), url, 'bullmq'])
    expect(output.trim()).toBe('["bullmq",[2,4,6,3]]')
  })

  testPython('conformance: Celery as a user with its prefixes: works', async () => {
    // A worker's mailbox begins with the worker's name, which is gen<PID> here.
    const keys = '~celery* ~_kombu* ~unacked* ~gen*'
    const url = await addUser('celery', `${keys} &celery* &/0.celery* +@all`)
    await root.ask('ACL', 'LOG', 'RESET')
    // A worker that is refused tries again forever.
    const args = [join(__dirname, 'software.py'), url, 'celery']
    const { stdout } = spawnSync(PYTHON!, args, { encoding: 'utf8', timeout: 60_000 })
    expect(await root.ask('ACL', 'LOG')).toEqual([])
    expect(stdout).toMatch(/\["celery", (5|"not installed")\]/)
  })
})
