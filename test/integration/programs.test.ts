import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { identityOf, isRunning } from '../../packages/env/src/node/process/process-identity'
import { deepTest } from '../tiers'
import { CASSIO, Program, startNode } from './hosts'
import { CLIENT_DEADLINES, Cleanup, LOCAL_HOST, until } from './world'

/** The commands that write files for other programs, and that start and stop them. */

const cleanup = new Cleanup()
let contact: string
let directory: string

beforeAll(async () => {
  contact = (await startNode(cleanup)).contact
})
beforeEach(async () => {
  directory = await cleanup.directory()
})
afterAll(() => cleanup.run())

const path = (name: string) => join(directory, name)
const read = (name: string) => readFileSync(path(name), 'utf8')
const has = (name: string, text: string) => until(`${name} has ${text}`, () => read(name) === text)

/** Starts `cassio` in the test's directory. @param words The command that runs it, if any. */
function start(line: string, last: readonly string[] = [], words: readonly string[] = []): Program {
  const [program, ...args] = [...words, process.execPath, CASSIO, ...line.split(' ')]
  return new Program(cleanup, program!, [...args, '--contact', contact, ...last], directory)
}

function testIf(isPossible: boolean, why: string): jest.It {
  if (!isPossible) process.stderr.write(`left out, since ${why}\n`)
  return isPossible ? test : test.skip
}

deepTest(
  'render: the file is deleted or edited, and SIGHUP comes: it follows the template',
  async () => {
    mkdirSync(path('d'))
    writeFileSync(path('t'), 'one')
    writeFileSync(path('d/out'), 'old')
    chmodSync(path('d/out'), 0o640)
    const render = start('render t d/out')
    await render.says('wrote')
    writeFileSync(path('d/out'), 'two')
    await until('it has written twice', () => render.said.split('wrote').length === 3)
    expect(read('d/out')).toBe('one')
    rmSync(path('d'), { recursive: true })
    mkdirSync(path('d'))
    await has('d/out', 'one')
    expect(statSync(path('d/out')).mode & 0o777).toBe(0o640)
    writeFileSync(path('t'), '{% if')
    void render.stop('SIGHUP')
    await render.says('the old template stays in use')
    writeFileSync(path('t'), 'three')
    void render.stop('SIGHUP')
    await has('d/out', 'three')
    expect(await render.stop('SIGTERM')).toBe(0)
  },
)

deepTest('render: a link in the path gets a new target: the file follows it', async () => {
  const link = (target: string, name: string) => {
    rmSync(path(name), { force: true })
    symlinkSync(target, path(name))
  }
  for (const release of ['r1', 'r2', 'r3']) mkdirSync(path(release))
  writeFileSync(path('t'), 'text')
  writeFileSync(path('r1/out'), 'old', { mode: 0o600 })
  link('r1', 'current')
  const render = start('render t current/out', ['--run', 'echo "$FILE" >> loaded'])
  await render.says('wrote')
  link('r2', 'current')
  rmSync(path('r1'), { recursive: true })
  await until('it has reloaded', () => read('loaded').endsWith('r2/out\n'))
  expect([read('r2/out'), statSync(path('r2/out')).mode & 0o777]).toEqual(['text', 0o600])
  writeFileSync(path('other'), 'kept')
  link('../other', 'r3/out')
  link('r3', 'current')
  await render.says('restart to write that file')
  expect([await render.stop('SIGTERM'), read('other')]).toEqual([0, 'kept'])
  expect(existsSync(path('r1'))).toBe(false)
})

test('render: --run starts a server: it outlives the renderer, and can print', async () => {
  writeFileSync(path('t'), 'text')
  const wait = 'for i in $(seq 600); do [ -e go ] && break; sleep 0.1; done'
  const server = `(${wait}; seq 200000 && seq 9 >&2 && echo yes > alive) & echo no such port; exit 4`
  const render = start('render t out --once', ['--run', server])
  expect(await render.ended).toBe(1)
  await render.says('exit code 4: no such port')
  writeFileSync(path('go'), '')
  await has('alive', 'yes\n')
})

deepTest('render: a check prints many lines before its error: the error is shown', async () => {
  writeFileSync(path('t'), 'text')
  const render = start('render t out --once', ['--check', 'seq 50000; echo no such port; exit 4'])
  await render.says('50000 no such port')
  expect(render.said).toContain('exit code 4: 1 2 3')
  expect(render.said.length).toBeLessThan(1_200)
})

deepTest('render: the file is empty and its program does not run yet: the text stays', async () => {
  writeFileSync(path('t'), 'text')
  writeFileSync(path('out'), '', { mode: 0o600 })
  expect(await start('render t out --once --signal HUP --pid-file pid').ended).toBe(1)
  expect([read('out'), statSync(path('out')).mode & 0o777]).toEqual(['text', 0o600])
})

/** Starts an agent with the files a and b, which get these texts and have the same commands. */
function agentWithTwoFiles(texts: readonly string[], check: string, run = 'cat a b >> loaded') {
  const items = ['a', 'b'].map((file, i) => {
    writeFileSync(path(file), 'old ')
    writeFileSync(path(`t${file}`), texts[i]!)
    return { template: `t${file}`, file, check: `sleep 0.3; ${check}`, run }
  })
  return agentWith(items)
}

function agentWith(files: readonly object[], services: readonly object[] = []): Program {
  writeFileSync(path('agent.yaml'), JSON.stringify({ files, services }))
  return start(
    `agent --config agent.yaml --listen ${LOCAL_HOST}:0 --dns off --address ${LOCAL_HOST}`,
  )
}

deepTest('agent: one of two files of a program is bad: only the other is loaded', async () => {
  const agent = agentWithTwoFiles(['good ', 'typo '], '! grep typo a b')
  await agent.says('a file was written')
  expect([await agent.stop('SIGTERM'), read('loaded')]).toEqual([0, 'good old '])
})

deepTest('agent: two files pass their check only together: both are written', async () => {
  const agent = agentWithTwoFiles(['new ', 'new '], 'cmp a b')
  await has('loaded', 'new new new new ')
  expect(await agent.stop('SIGTERM')).toBe(0)
})

deepTest('agent: two files of a program change together: the reloads do not overlap', async () => {
  const run = 'printf "(" >> loaded; sleep 0.3; printf ")" >> loaded'
  const agent = agentWithTwoFiles(['new ', 'new '], 'true', run)
  await until('both have reloaded', () => read('loaded').length === 4)
  expect([await agent.stop('SIGTERM'), read('loaded')]).toEqual([0, '()()'])
})

deepTest.each(['check', 'run'])(
  'agent: two files change one after the other, and pass the %s only together: both are written',
  async (command) => {
    const set = (file: string, text: string) => start(`set pair/${file} ${text}`).ended
    const files = ['a', 'b'].map((file) => {
      writeFileSync(path(file), 'old')
      writeFileSync(path(`t${file}`), `{{ keys["pair/${file}"] }}`)
      return { template: `t${file}`, file, wait: '0', spread: '1s', [command]: 'cmp a b' }
    })
    await Promise.all([set('a', 'old'), set('b', 'old')])
    const agent = agentWith(files)
    await agent.says('a file is current')
    await set('a', 'new')
    await agent.says('failed with exit code 1')
    await set('b', 'new')
    await until('both are written', () => agent.said.split('a file was written').length === 3)
    expect([await agent.stop('SIGTERM'), read('a'), read('b')]).toEqual([0, 'new', 'new'])
  },
)

deepTest('agent: SIGUSR2 and SIGUSR1 come: it goes on, and opens no debugger', async () => {
  const agent = agentWith([])
  await agent.says('listening')
  for (const signal of ['SIGUSR2', 'SIGUSR1'] as const) {
    void agent.stop(signal)
    await agent.says(signal)
  }
  expect(await agent.stop('SIGTERM')).toBe(0)
  expect(agent.said).not.toContain('Debugger')
})

deepTest('agent: it is stopped during a slow reload: its services leave first', async () => {
  writeFileSync(path('t'), 'text')
  const run = 'echo yes > began; for i in $(seq 600); do [ -e go ] && break; sleep 0.1; done'
  const file = { template: 't', file: 'out', run, 'command-timeout': '2m' }
  const agent = agentWith([file], [{ name: 'slow', port: 80 }])
  const isListed = async () => (await start('services slow').ended) === 0
  await Promise.all([has('began', 'yes\n'), until('it is listed', isListed)])
  const ended = agent.stop('SIGTERM')
  await until('it has left', async () => !(await isListed()))
  expect(agent.said).not.toContain('a file was written')
  writeFileSync(path('go'), '')
  expect([await ended, read('out')]).toEqual([0, 'text'])
})

const canMount = spawnSync('unshare', ['-rm', 'true']).status === 0
testIf(canMount, 'this user cannot mount')(
  'render: a file mounted in a read-only directory: it is overwritten, and restored',
  async () => {
    mkdirSync(path('a b'))
    for (const name of ['outer', 'a b/inner']) writeFileSync(path(name), 'a long old text')
    const mount = 'mount -o bind,ro "a b" "a b" && mount --bind outer "a b/inner" && exec "$@"'
    const render = (text: string) => {
      writeFileSync(path('t'), text)
      const last = ['a b/inner', '--check', 'grep -q new "a b/inner"']
      return start('render t --once --state s', last, ['unshare', '-rm', 'sh', '-c', mount, 'sh'])
    }
    expect([await render('new').ended, read('outer')]).toEqual([0, 'new'])
    expect([await render('a bad text').ended, read('outer')]).toEqual([1, 'new'])
  },
)

deepTest('render: whole numbers beyond 2^53 in keys and SQL: all digits stay', async () => {
  const client = new CassioClient({ contactPoints: [contact], ...CLIENT_DEADLINES })
  cleanup.add(() => client.disconnect())
  await client.connect()
  await client.set('big/id', { id: 2n ** 53n + 1n })
  const rows = '"SELECT ? + 2 AS n, ? AS m" | sql: keys["big/id"].id, 9007199254740997'
  writeFileSync(path('t'), `{{ prefix["big/"] | map: "value" | json }}{{ ${rows} | json }}`)
  expect(await start('render t out --once').ended).toBe(0)
  expect(read('out')).toBe(
    '[{"id":"9007199254740993"}][{"n":"9007199254740995","m":"9007199254740997"}]',
  )
})

/** The shell ends at SIGTERM, and its child ignores that. */
const STUBBORN = `sh -c 'trap "" TERM; echo $$ > pid; exec sleep 120'; true`

async function stubbornProcess() {
  await until('the program runs', () => existsSync(path('pid')) && read('pid').endsWith('\n'))
  const identity = identityOf(Number(read('pid')))
  return () => until('the program has ended', () => !isRunning(identity))
}

deepTest.each([
  [`service web --address ${LOCAL_HOST} --drain 0s`, ['--', 'sh', '-c', STUBBORN], 143],
  ['lock a', [STUBBORN], 143],
  ['workers b', [`exec ${STUBBORN}`], 143],
])('%s: its program ignores SIGTERM: it is killed', async (line, last, code) => {
  const command = start(`${line} --kill-after 200ms`, last)
  const ended = await stubbornProcess()
  expect(await command.stop('SIGTERM')).toBe(code)
  await command.says('is killed')
  await ended()
})

test('lock: without --kill-after, nothing is killed, and a daemon does not hold it up', async () => {
  const daemon = `sh -c 'trap "" TERM; echo $$ > pid; exec sleep 120' 3>&- >/dev/null 2>&1`
  const command = start('lock g', [`${daemon} & wait`])
  await stubbornProcess()
  const identity = identityOf(Number(read('pid')))
  await command.stop('SIGTERM')
  expect(isRunning(identity)).toBe(true)
  process.kill(Number(read('pid')), 'SIGKILL')
})

const hasScript = spawnSync('script', ['--version']).status === 0
testIf(hasScript, "util-linux's script is not installed")(
  'lock: on a terminal, a child of its program ignores SIGTERM: it is killed',
  async () => {
    writeFileSync(path('job'), `echo $PPID > parent; ${STUBBORN}`)
    const line = `exec "${process.execPath}" "${CASSIO}" lock c '. ./job' --kill-after 200ms --contact ${contact}`
    const terminal = new Program(cleanup, 'script', ['-qec', line, '/dev/null'], directory)
    const ended = await stubbornProcess()
    process.kill(Number(read('parent')), 'SIGTERM')
    expect(await terminal.ended).toBe(143)
    await ended()
  },
)

test('lock and its kin: a signal ends the program: they exit with 1, as for its failures', async () => {
  const all = [
    start('semaphore d 2', ['kill -USR2 $$']),
    start('once e', ['sh -c "kill -KILL \\$\\$"; exit']),
    start('lead f h1', ['exit 200']),
  ]
  expect(await Promise.all(all.map(({ ended }) => ended))).toEqual([1, 1, 1])
})
