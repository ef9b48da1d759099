/**
 * The systems and runtimes that a machine with Linux can try. Each has:
 *
 * - `missing()`, which names what this machine lacks for it;
 * - `run(args, folder)`, which runs Node's arguments there, with the standard streams of this
 *   process and an empty folder for its own files, and returns the exit code.
 */
const { spawnSync } = require('node:child_process')
const { existsSync, readFileSync, writeFileSync } = require('node:fs')
const { delimiter, join, resolve } = require('node:path')

/** All processes end with the first one, and none can reach another machine. */
const NAMESPACES = ['--map-root-user', '--net', '--mount', '--pid', '--kill-child', '--mount-proc']
/** Debian keeps Wine's programs off the PATH, apart from wrappers that ask for the 32-bit ones. */
const WINE_FOLDER = '/usr/lib/wine'
/** A run that hangs must fail, because the search would only stop it and try again. */
const LIMIT = { timeout: 30 * 60_000, killSignal: 'SIGKILL' }
const NO_REPORTS = { DO_NOT_TRACK: '1', DENO_NO_UPDATE_CHECK: '1' }

function find(name, ...firstFolders) {
  const folders = [...firstFolders, ...process.env.PATH.split(delimiter)]
  return folders.map((folder) => join(folder, name)).find(existsSync)
}

const missingOf = (names) => names.filter((name) => find(name) === undefined)

function run(program, args, variables = {}, stdio = 'inherit') {
  const env = { ...process.env, ...variables }
  const { status, error } = spawnSync(program, args, { env, stdio, ...LIMIT })
  if (error !== undefined) console.log(error.message)
  return status ?? 1
}

const macos = {
  missing() {
    if (process.platform !== 'linux') return ['Linux']
    const programs = missingOf(['unshare', 'mount', 'ip', 'ps'])
    if (programs.length > 0) return programs
    const trial = [...NAMESPACES, 'sh', '-c', 'ip link set lo up && mount -t tmpfs none /sys']
    return run('unshare', trial, {}, 'ignore') === 0 ? [] : ['the right to make namespaces']
  },
  run(args, folder) {
    const script = join(__dirname, 'as-macos.sh')
    return run('unshare', [...NAMESPACES, 'sh', script, folder, process.execPath, ...args])
  },
}

const wineProgram = () => find('wine64', WINE_FOLDER) ?? find('wine')

const wine = {
  missing: () => [
    ...(wineProgram() === undefined ? ['Wine'] : []),
    ...(existsSync(process.env.CASSIO_TEST_NODE_EXE ?? '')
      ? []
      : ['a node.exe, named by CASSIO_TEST_NODE_EXE']),
  ],
  run(args, folder) {
    const variables = {
      WINEPREFIX: join(folder, 'prefix'),
      WINEDEBUG: '-all',
      // Wine would offer to download .NET and a browser.
      WINEDLLOVERRIDES: 'mscoree,mshtml=',
      LANG: 'C.UTF-8',
    }
    const inWine = (...words) => run(wineProgram(), words, variables, 'ignore')
    const output = join(folder, 'output.txt')
    writeFileSync(output, '')
    // Node refuses to start on Windows 7, which Wine 8 reports by default.
    const setup = inWine('winecfg', '-v', 'win10')
    if (setup !== 0) console.log(`winecfg ended with ${setup}`)
    // Wine's drive Z: is the root, and the current one. So Linux's paths are valid.
    const relay = [resolve(process.env.CASSIO_TEST_NODE_EXE), join(__dirname, 'wine-relay.js')]
    const code = setup || inWine(...relay, output, ...args)
    // Ends the processes of this prefix only.
    for (const flag of ['-k', '-w'])
      run(find('wineserver', WINE_FOLDER), [flag], variables, 'ignore')
    process.stdout.write(readFileSync(output))
    return code
  },
}

function runtime(name, ...flags) {
  return {
    command: () => [find(name), ...flags],
    missing: () => missingOf([name]),
    run: (args, folder) => run(name, [...flags, ...args], { ...NO_REPORTS, DENO_DIR: folder }),
  }
}

const SYSTEMS = { macos, wine, bun: runtime('bun'), deno: runtime('deno', 'run', '-A') }

module.exports = { NO_REPORTS, SYSTEMS }
