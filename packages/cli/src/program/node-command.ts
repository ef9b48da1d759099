import type { Command, Option } from 'commander'
import { addHelpAll, addToList, configOption, withEnvironment } from '../commands/common-options'
import { COMMAND_FLAGS, nodeFlags, withoutOverruled } from '../commands/node-flags'
import type { Io } from '../process/io'
import { beginProgram, type Finish } from './begin-program'

/** The program with `node` as its only command. */
export function makeNodeProgram(args: readonly string[], io: Io, finish: Finish): Command {
  const program = beginProgram(args, io)
  addNode(program, io, finish, true)
  return program
}

/** @param withFlags Whether to define the flags of `node`. Doing so loads the server's code. */
export function addNode(program: Command, io: Io, finish: Finish, withFlags: boolean): void {
  const command = program
    .command('node')
    .summary('run one node until it is stopped')
    .description(
      'Runs one node until SIGTERM or SIGINT stops it. It logs to standard error, and writes a line of JSON to ' +
        'standard output when it listens, and another when the cluster has formed.',
    )
    .addHelpText(
      'after',
      `
Examples:
  cassio node --config /etc/cassiopeia/node.yaml
  cassio node --cassandra --data ./node    (in place of a local Cassandra)
  cassio node --listen 127.0.0.1:9000 --members 127.0.0.1:9000,127.0.0.1:9001,127.0.0.1:9002 \\
    --data /var/lib/cassiopeia/9000
  cassio node --join 10.0.0.1:9000,10.0.0.2:9000 --add --data /var/lib/cassiopeia
  CASSIO_LISTEN=0.0.0.0:9000 CASSIO_ADVERTISE=10.0.0.1:9000 CASSIO_MEMBERS=10.0.0.1:9000,... \\
    CASSIO_DATA=/data cassio node --secret-file /run/secrets/cassio

Exit codes: 0 stopped on request; 2 a setting or the data is wrong: correct it before the next start; 3 the node
could not start or continue because of a passing problem: start it again.
`,
    )
    .addOption(
      configOption(
        'Settings file: these flags in YAML. Environment variables override it, and flags override both.',
      ),
    )
    .option('--check-config', 'Check all settings, show where each comes from, and exit.')
    .option('--json', 'With --check-config: print one line of JSON.')
    .action(async (given, self: Command) => {
      const flags = nodeTexts(given, (name) => self.getOptionValueSource(name) === 'cli')
      if (flags.checkConfig) {
        const { checkConfig } =
          require('../settings/check-config') as typeof import('../settings/check-config')
        finish(await checkConfig(flags, (name) => self.getOptionValueSource(name), io))
        return
      }
      const { runNode } = require('../commands/node') as typeof import('../commands/node')
      finish(await runNode(flags, io))
    })
  if (!withFlags) return
  const { NODE_OPTION_TABLE } = require('@cassiopeia/server') as typeof import('@cassiopeia/server')
  const rareOptions: Option[] = []
  for (const { name, value, summary, row } of [...COMMAND_FLAGS, ...nodeFlags(NODE_OPTION_TABLE)]) {
    const shown = row.type === 'flag' ? `[${value}]` : `<${value}>`
    const option = withEnvironment(`--${name} ${shown}`, name, summary)
    // Repeating one of these flags adds to a list. For other flags, the last value wins.
    if (REPEATABLE.includes(name)) option.argParser(addToList)
    command.addOption(option)
    if (!USUAL_FLAGS.includes(name)) rareOptions.push(option)
  }
  addHelpAll(command, rareOptions)
}

/** The flags that `--help` shows. The others are for tuning or for rare faults. */
const USUAL_FLAGS: readonly string[] = Object.freeze([
  ...['listen', 'advertise', 'data', 'members', 'join', 'add', 'found', 'rf', 'partition-bits'],
  ...['cassandra', 'datacenter', 'rack', 'label', 'replicas', 'home', 'default-level'],
  ...['secret-file', 'tls', 'tls-cert', 'tls-key', 'tls-ca', 'tls-names'],
  ...['log-level', 'log-format', 'log-file', 'audit-log'],
  ...['cores', 'sync', 'total-memory-bytes', 'nodes-on-machine', 'value-bytes-max', 'files'],
  ...['read-only', 'rejoin', 'recover', 'feature-level-max'],
])

const REPEATABLE: readonly string[] = Object.freeze([
  'secret-file-also',
  'audit-prefixes',
  'tls-names',
  'shortcuts-off',
  'label',
])

/** Flags of the command itself that are not settings. */
const SWITCHES: readonly string[] = Object.freeze(['checkConfig', 'json'])

/**
 * Converts the options to text, so `--found` becomes `--found true`. If the command line has any of
 * --members, --join and --found, the environment variables of all three flags are ignored.
 */
function nodeTexts(
  given: Readonly<Record<string, unknown>>,
  isTyped: (name: string) => boolean,
): Readonly<Record<string, string>> {
  const texts = Object.entries(given).map(([name, value]) => {
    return [name, value === true && !SWITCHES.includes(name) ? 'true' : value] as const
  })
  const typed = Object.fromEntries(texts.filter(([name]) => isTyped(name)))
  return { ...withoutOverruled(Object.fromEntries(texts), typed), ...typed } as Record<
    string,
    string
  >
}
