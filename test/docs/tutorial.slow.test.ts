import { spawn } from 'node:child_process'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { isRunning, pidsIn, placeForCluster } from '../integration/local-clusters'
import { CASSIO, Child, ROOT } from '../integration/processes'
import { Cleanup, COMMAND_DEADLINES, until } from '../integration/world'
import { textOf } from './links'
import { missingPrograms } from './scripts'
import { FOLLOWED_PAGES, TUTORIAL } from './snippets'

/**
 * Follows the tutorial and the README as a reader does, with real processes: saves the programs,
 * types the commands, and compares what they print with the page. Only the ports differ, and the
 * packages are those of this clone.
 */

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** The comment behind a command that a reader runs in a second terminal. */
const KEEPS_RUNNING = / +# until Ctrl-C$/
const SHELL_LINE = /^cassio> (.*\n)/gm

const squeeze = (text: string) => text.replaceAll(/ +/g, ' ').replaceAll(/^ /gm, '').trim()

/** Compares output with the page's, in which `…` stands for any text. */
function shows(output: string, expected: string): boolean {
  const escaped = squeeze(expected).replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&')
  const pattern = escaped.replaceAll(/\n?…/g, '.*')
  return new RegExp(`^${pattern}$`, 's').test(squeeze(output))
}

/** A reader's project and terminals. */
class Reader {
  /** What the last command has printed. */
  private output = ''
  private secondTerminal: Child | undefined
  private shell: Child | undefined
  /** The processes that the reader has killed. */
  readonly killed: number[] = []

  constructor(
    private readonly folder: string,
    private readonly basePort: number,
  ) {}

  async install(): Promise<void> {
    await symlink(join(ROOT, 'node_modules'), join(this.folder, 'node_modules'))
    await mkdir(join(this.folder, 'programs'))
    const npx = `#!/bin/sh\nshift\nexec node '${CASSIO}' "$@"\n`
    await writeFile(join(this.folder, 'programs', 'npx'), npx, { mode: 0o755 })
  }

  /** Does what a fenced block of the page asks for. */
  async follow(language: string, block: string): Promise<void> {
    const text = block.replaceAll(
      /(?<=127\.0\.0\.1:|-p )900(\d)/g,
      (_, i) => `${this.basePort + +i}`,
    )
    if (language === 'js') {
      await writeFile(join(this.folder, /^\/\/ (\S+)\n/.exec(text)![1]!), text)
    } else if (text.startsWith('$ ')) {
      for (const step of text.split(/^\$ /m).slice(1)) {
        const [command = '', ...expected] = step.split('\n')
        await this.type(command, expected.join('\n'))
      }
    } else if (text.startsWith('cassio> ')) {
      // This is what `npm start` runs after the build.
      this.shell ??= this.start(this.complete('exec npx cassio cluster start --shell'))
      for (const [, line] of text.matchAll(SHELL_LINE)) this.shell.process.stdin!.write(line!)
      await this.untilShows(this.shell, text.replaceAll(SHELL_LINE, ''))
    } else {
      await this.untilShows(this.secondTerminal!, text)
    }
  }

  async quitShell(): Promise<void> {
    this.shell?.process.stdin?.end('quit\n')
    await this.shell?.exited
  }

  private async type(command: string, expected: string): Promise<void> {
    if (KEEPS_RUNNING.test(command)) {
      this.secondTerminal = this.start(`exec ${command}`)
      return this.untilShows(this.secondTerminal, expected)
    }
    const fails = expected.startsWith('error ')
    // A command that fails may wait for its deadline first.
    const variables = fails ? {} : COMMAND_DEADLINES
    const { code, stdout, stderr } = await this.start(this.complete(command), variables).exited
    // Standard error has progress, which the page leaves out, and errors.
    this.output = fails ? stderr : stdout
    if ((code !== 0) !== fails || (expected !== '' && !shows(this.output, expected))) {
      throw new Error(`$ ${command}\nexit code ${code}\n${stdout}${stderr}\nexpected:\n${expected}`)
    }
    // A reader types more slowly than a killed process ends.
    await until('the killed nodes have ended', () => !this.killed.some(isRunning))
  }

  /**
   * Adds the test's ports, and the number that a reader takes from the table of processes. Makes
   * redis-cli print as it does on a terminal.
   */
  private complete(command: string): string {
    return command
      .replace('cluster start', `cluster start --base-port ${this.basePort}`)
      .replace('redis-cli', 'redis-cli --no-raw')
      .replace('PID', () => {
        const [, pid] = new RegExp(`:${this.basePort} +(\\d+) +running`).exec(this.output)!
        this.killed.push(Number(pid))
        return pid!
      })
  }

  private start(command: string, variables: object = COMMAND_DEADLINES): Child {
    const path = [join(this.folder, 'programs'), dirname(process.execPath), process.env.PATH]
    const env = {
      PATH: path.join(':'),
      HOME: this.folder,
      NO_COLOR: '1',
      ...variables,
    }
    const options = { cwd: this.folder, env }
    const child = new Child(spawn('bash', ['--norc', '-c', command], options))
    if (!command.endsWith('--shell')) child.process.stdin!.end()
    cleanup.add(() => child.kill())
    return child
  }

  private async untilShows(terminal: Child, expected: string): Promise<void> {
    await until(`the terminal shows ${expected}`, () => {
      if (shows(terminal.stdout, expected)) return true
      throw new Error(terminal.stdout + terminal.stderr)
    })
    terminal.stdout = ''
  }
}

test('tutorial: output: is compared whole, apart from spaces and what an ellipsis hides', () => {
  expect(shows('a   12 (b)\nc\nd\n', 'a … (b)\n…\n')).toBe(true)
  expect(shows('order/2\n', 'order/1\n')).toBe(false)
  expect(shows('OK\nmore\n', 'OK\n')).toBe(false)
})

test('tutorial: the packages that it installs: have the present version', () => {
  const { version } = require('../../package.json')
  const named = [...textOf(TUTORIAL).matchAll(/cassiopeia-[a-z]+-(\S+)\.tgz/g)]
  expect(named.map(([, each]) => each)).toEqual([version, version, version])
})

/** Without the pages whose programs are not installed, and with a line that says so. */
function pagesHere(): string[] {
  const missing = missingPrograms()
  return FOLLOWED_PAGES.filter((page) => {
    const lacking = missing.filter((program) => textOf(page).includes(`$ ${program} `))
    if (lacking.length > 0) process.stderr.write(`left out, without ${lacking}: ${page}\n`)
    return lacking.length === 0
  })
}

test.each(pagesHere())('tutorial: %s: each command prints what the page shows', async (page) => {
  const { data, base } = await placeForCluster(cleanup, 'data')
  const reader = new Reader(dirname(data), base)
  await reader.install()
  for (const [, language, block] of textOf(page).matchAll(/^```(\w*)\n(.*?)^```$/gms)) {
    // Blocks of plain commands install the software.
    if (language !== 'sh') await reader.follow(language!, block!)
  }
  await reader.quitShell()
  expect(reader.killed.map(isRunning)).toEqual([false])
  expect(await pidsIn(data)).toEqual([])
})
