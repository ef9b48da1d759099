import { type Command, CommanderError, Option } from 'commander'
import {
  addHelpAll,
  configOption,
  logLevelOption,
  secretFileOption,
  withEnvironment,
} from '../commands/common-options'
import { addHostCommands, addRender } from '../commands/hosts/commands'
import { LOGIN_OPTIONS } from '../commands/login-options'
import { describeVerb } from '../output/help'
import { ExitCode } from '../process/exit-codes'
import type { Io } from '../process/io'
import { VERB_GROUPS } from '../verbs'
import { KEYSPACE_OPTION, optionsOf, type Verb } from '../verbs/verb'
import { beginProgram, type Finish } from './begin-program'
import { addCert } from './cert-command'
import { applyConnectionString } from './connection-url'
import { addNode } from './node-command'

/**
 * Defines all commands and their flags. The code that runs a command is loaded only when needed, so
 * that `get` does not wait for the server's code to load.
 *
 * @param args The arguments that will be parsed. The flags of `node` come from the server's option
 * table, so they are defined only if `args` needs them.
 */
export function makeProgram(args: readonly string[], given: Io, finish: Finish): Command {
  const io = { ...given }
  const program = beginProgram(args, io).hook('preAction', (_, command) => {
    io.environment = applyConnectionString(command, given.environment)
  })
  program
    .option('--man-page', 'print the manual page: cassio --man-page | man -l -')
    .on('option:man-page', () => {
      const { renderManPage } = require('../output/man-page') as typeof import('../output/man-page')
      io.output.write(renderManPage(program))
      throw new CommanderError(ExitCode.ok, 'cassio.man-page', '')
    })
  const addVerbs = (title: string, verbs: readonly Verb[]) => {
    program.commandsGroup(`${title}:`)
    for (const verb of verbs) addVerb(program, verb, args, io, finish)
  }
  const { Keys, ...otherGroups } = VERB_GROUPS
  addVerbs('Keys', Keys)
  program.commandsGroup('Nodes and the shell:').helpCommand(true)
  addNode(program, io, finish, isAboutNode(args))
  addCluster(program, io, finish)
  addShell(program, io, finish)
  addScaler(program, io, finish)
  addSalvage(program, io, finish)
  for (const [title, verbs] of Object.entries(otherGroups)) addVerbs(title, verbs)
  program.commandsGroup('Security:')
  addSecret(program, io, finish)
  addCert(program, io, finish)
  program.commandsGroup('Service discovery:')
  addHostCommands(program, io, finish, addConnectOptions, args)
  addConnectOptions(addRender(program, io, finish))
  program.addHelpText('after', PROGRAM_HELP)
  return program
}

const PROGRAM_HELP = `
Examples:
  cassio cluster start --nodes 3 --detach     start three nodes here, with data in ./data
  cassio set ryan jiang                       write to the cluster in ./data
  cassio get ryan --consistency ALL
  cassio shell                                use the same verbs at a prompt
  cassio cluster stop

Exit codes: 0 success; 1 the answer is no (not found, not running); 2 an error, printed with its code
on standard error; 3 a node could not start or continue; 128 + n ended by signal n.

Environment: every flag marked (env: CASSIO_...) can be set there; a flag overrides it.
CASSIO_URL is cassio://USER:PASSWORD@HOST:PORT,.../KEYSPACE, and overrides the other variables.
CASSIO_SECRET contains the shared secret; CASSIO_USER and CASSIO_PASSWORD, or CASSIO_TOKEN, log in a
user instead. NO_COLOR turns colours off. CASSIO_DEBUG=1 adds stack traces to errors. CASSIO_HISTORY
names the shell's history file, or is off.
`

function isAboutNode([first, second]: readonly string[]): boolean {
  return first === 'node' || first === '--man-page' || (first === 'help' && second === 'node')
}

function addCluster(program: Command, io: Io, finish: Finish): void {
  const cluster = program
    .command('cluster')
    .summary('run a cluster on this machine: start, add, remove, status, stop')
    .description(
      'A cluster of separate processes on this machine, for development and tests. Each node keeps ' +
        'its data and its log, node.log, in DIR/PORT; DIR/cluster.json records the processes.',
    )
  cluster
    .command('start')
    .summary('start nodes and wait until they have formed a cluster')
    .description(
      'Starts the nodes that are not running yet, and waits until they have formed a cluster. Then it ' +
        'waits for Ctrl-C and stops them, unless --detach or --shell is given. Without --nodes and ' +
        '--base-port it starts the nodes that were started in DIR before.',
    )
    .option('--nodes <N>', 'number of nodes (default 3)')
    .option('--datacenters <LIST>', 'nodes by datacenter, as in east=3,west=3')
    .option('--home <LIST>', 'the datacenters of a new cluster that decide at QUORUM (default all)')
    .option('--latency <DURATION>', 'delay of each message between datacenters, such as 40ms')
    .option('--base-port <PORT>', 'port of the first node; the others follow (default 9000)')
    .addOption(
      withEnvironment(
        '--cassandra [true|false]',
        'cassandra',
        'replace a local Cassandra: datacenter1, and port 9042 of 127.0.0.1, 127.0.0.2 and so on',
      ),
    )
    .addOption(dataOption())
    .addOption(
      withEnvironment(
        '--rf <N>',
        'rf',
        'replicas of each key (default 3, or all nodes if there are fewer)',
      ),
    )
    .addOption(configOption('settings file for all nodes, as for cassio node'))
    .option('--detach', 'return when the cluster is ready, and leave it running')
    .option('--shell', 'open a shell on the cluster, and stop the started nodes when it ends')
    .addOption(secretFileOption())
    .option(
      '--tls',
      'accept only TLS, from now on; makes DIR/ca.crt, and DIR/secret if no secret is given',
    )
    .option('--sync <MODE>', 'when writes reach the disk: group, periodic or none')
    .option('--total-memory-bytes <SIZE>', 'memory for each node (default: a part of the machine)')
    .option('--memory-bytes-max <SIZE>', 'memory for memtables and caches on each node')
    .option('--files <ADDRESS>', 'keep large files in s3://BUCKET/PREFIX, or local')
    .option('--feature-level-max <N>', 'keep the cluster at or below this feature level')
    .addOption(logLevelOption())
    .option('--start-timeout-ms <MS>', 'how long the nodes may take to form a cluster', '60000')
    .option('--json', 'print one line of JSON when the cluster is ready')
    .addHelpText(
      'after',
      `
Examples:
  cassio cluster start --nodes 5 --base-port 9100
  cassio cluster start --datacenters east=3,west=3 --latency 40ms
  cassio cluster start --detach --cassandra
  cassio cluster start --detach --json
  cassio cluster start --detach --tls
  printf 'set ryan jiang\\nget ryan\\n' | cassio cluster start --shell
`,
    )
    .action(async (flags) => {
      const { start } =
        require('../commands/cluster/start') as typeof import('../commands/cluster/start')
      finish(await start(flags, io))
    })
  cluster
    .command('add')
    .argument('[N]', 'number of nodes (default 1)')
    .summary('start more nodes and move their share of the data to them')
    .description(
      'Starts nodes that join the running cluster, on the ports or addresses after the others, and moves data to them ' +
        'while the cluster serves requests. After Ctrl-C the move continues.',
    )
    .addOption(dataOption())
    .option('--rf <N>', 'replicas of each key from now on, or by datacenter: west=3')
    .option('--datacenter <NAME>', 'datacenter of the new nodes (default: that of the first node)')
    .addOption(configOption('settings file for the new nodes, as for cassio node'))
    .option('--sync <MODE>', 'when writes reach the disk: group, periodic or none')
    .option('--total-memory-bytes <SIZE>', 'memory for each node (default: a part of the machine)')
    .option('--memory-bytes-max <SIZE>', 'memory for memtables and caches on each node')
    .addOption(logLevelOption())
    .option('--start-timeout-ms <MS>', 'how long the nodes may take to join', '60000')
    .option('--json', 'print one line of JSON when all data is in place')
    .action(async (count: string | undefined, flags) => {
      const { add } = require('../commands/cluster/add') as typeof import('../commands/cluster/add')
      finish(await add(count, flags, io))
    })
  cluster
    .command('remove')
    .argument('<PORT...>', 'ports or addresses of the nodes')
    .summary('move the data of nodes to the others, and stop them')
    .description(
      'Moves the data of the nodes to the others while the cluster serves requests. Then it stops them and deletes ' +
        'their directories. Nodes that are not running are removed from the cluster, and keep their directories.',
    )
    .addOption(dataOption())
    .option('--rf <N>', 'replicas of each key from now on, or by datacenter: west=3')
    .option('--json', 'print one line of JSON when the nodes have left')
    .action(async (ports: string[], flags) => {
      const { remove } =
        require('../commands/cluster/remove') as typeof import('../commands/cluster/remove')
      finish(await remove(ports, flags, io))
    })
  cluster
    .command('replace')
    .argument('<NODE>', 'port or address of the node, which may be running or dead')
    .summary('start a new node that takes the place of another')
    .description(
      'Starts a node in the same datacenter and rack, and moves exactly the partitions of NODE to it while the cluster ' +
        'serves requests. Then NODE ends and its directory is deleted; a dead node keeps its directory. If the change ' +
        'is refused, the new node is removed again. After Ctrl-C, a move that has begun continues.',
    )
    .addOption(dataOption())
    .option('--accept-loss', 'continue even if only dead nodes may have some acknowledged writes')
    .addOption(configOption('settings file for the new node, as for cassio node'))
    .option('--sync <MODE>', 'when writes reach the disk: group, periodic or none')
    .option('--total-memory-bytes <SIZE>', 'memory for each node (default: a part of the machine)')
    .option('--memory-bytes-max <SIZE>', 'memory for memtables and caches on each node')
    .addOption(logLevelOption())
    .option('--start-timeout-ms <MS>', 'how long the new node may take to join', '60000')
    .option('--json', 'print one line of JSON when the old node has left')
    .action(async (name: string, flags) => {
      const { replace } =
        require('../commands/cluster/replace') as typeof import('../commands/cluster/replace')
      finish(await replace(name, flags, io))
    })
  cluster
    .command('status')
    .summary('show the processes and the members; exit code 1 unless all nodes are running')
    .addOption(dataOption())
    .addOption(secretFileOption())
    .option('--json', 'print one line of JSON')
    .action(async (flags) => {
      const { status } =
        require('../commands/cluster/status') as typeof import('../commands/cluster/status')
      finish(await status(flags, io))
    })
  cluster
    .command('stop')
    .summary('stop all nodes')
    .description('Sends SIGTERM to all nodes, and kills those that still run after 10 seconds.')
    .addOption(dataOption())
    .option('--json', 'print one line of JSON')
    .action(async (flags) => {
      const { stop } =
        require('../commands/cluster/stop') as typeof import('../commands/cluster/stop')
      finish(await stop(flags, io))
    })
}

function addShell(program: Command, io: Io, finish: Finish): void {
  const command = program
    .command('shell')
    .summary('run commands at a prompt, from a file or from a pipe')
    .description(
      'A shell on a running cluster. At a terminal it has line editing, history and completion with Tab. ' +
        'With a pipe or a FILE it runs each line, prints only answers to standard output, and ends with exit code 2 ' +
        'if a line failed.',
    )
    .addHelpText(
      'after',
      `
Examples:
  cassio shell --contact 10.0.0.1:9000,10.0.0.2:9000
  printf 'set ryan jiang\\nget ryan\\n' | cassio shell
  cassio shell commands.txt
`,
    )
    .argument('[FILE]', 'a script to run instead of standard input')
    .addOption(withEnvironment('--consistency <LEVEL>', 'consistency', 'initial consistency level'))
    .addOption(withEnvironment('--keyspace <NAME>', 'keyspace', 'initial keyspace'))
    .addOption(withEnvironment('--timeout-ms <MS>', 'timeout-ms', 'time limit for each request'))
    .action(async (file: string | undefined, flags) => {
      const { runShell } = require('../commands/shell') as typeof import('../commands/shell')
      finish(await runShell(flags, io, file))
    })
  addConnectOptions(command)
}

function addScaler(program: Command, io: Io, finish: Finish): void {
  const command = program
    .command('scaler')
    .summary('in Kubernetes: keep a StatefulSet and its members at a number of nodes')
    .description(
      'Adds new pods to the cluster, drains pods before it stops them, and replaces members that ' +
        'have lost their volume. It runs in a pod of its own, which the Helm chart starts.',
    )
    .requiredOption('--replicas <N>', 'number of nodes')
    .requiredOption('--statefulset <NAME>', "the nodes' StatefulSet, in the namespace of this pod")
    .option(
      '--domain <NAME>',
      "the pods' DNS domain; other members are left alone (env: CASSIO_SCALER_DOMAIN)",
    )
    .option('--place <DATACENTER>', "the pods' datacenter; renames that of present members")
    .option('--rf <N>', 'add the pods as a new datacenter, with this many replicas of each key')
    .option('--leave', 'drain the datacenter, and then stop all pods')
    .addOption(logLevelOption())
    .option('--json', 'log lines of JSON, also on a terminal')
    .addHelpText(
      'after',
      '\nExample:\n  cassio scaler --replicas 5 --statefulset db --contact db-nodes:9000\n',
    )
    .action(async (flags) => {
      const { runScaler } = require('../commands/scaler') as typeof import('../commands/scaler')
      finish(await runScaler(flags, io))
    })
  addConnectOptions(command)
}

function addSalvage(program: Command, io: Io, finish: Finish): void {
  program
    .command('salvage')
    .summary("recover a stopped node's data after the loss of its manifest")
    .description(
      'Makes a new manifest from the SSTables, value files and commit log of a node and its ' +
        'lanes, and says what may be missing or may have come back. It deletes no data, and may ' +
        'be repeated after a crash. Exit code 1 means that there was nothing to salvage.',
    )
    .argument('<DIRECTORY>', "the node's data directory")
    .option('--set-aside', 'also take back the files named NAME.damaged-TIME')
    .option('--json', 'print one line of JSON')
    .addHelpText('after', '\nExample:\n  cassio salvage /var/lib/cassiopeia\n')
    .action(async (directory: string, flags) => {
      const { runSalvage } = require('../commands/salvage') as typeof import('../commands/salvage')
      finish(await runSalvage(directory, flags, io))
    })
}

function addSecret(program: Command, io: Io, finish: Finish): void {
  program
    .command('secret')
    .summary('print a new secret of 32 random bytes')
    .option('--json', 'print one line of JSON')
    .addHelpText('after', '\nExample:\n  (umask 077; cassio secret > secret)\n')
    .action(async (flags) => {
      const { runSecret } =
        require('../commands/new-secret') as typeof import('../commands/new-secret')
      finish(await runSecret(flags, io))
    })
}

function addVerb(
  program: Command,
  verb: Verb,
  args: readonly string[],
  io: Io,
  finish: Finish,
): void {
  const command = program.command(verb.name).summary(verb.summary).description(describeVerb(verb))
  if (verb.alias !== undefined) command.alias(verb.alias)
  for (const { name, optional, many } of verb.operands) {
    const text = many ? `${name}...` : name
    command.argument(optional ? `[${text}]` : `<${text}>`)
  }
  // Only the verb in use gets its flags, because defining all would slow down every start.
  if (!args.some((arg) => arg === verb.name || arg === verb.alias || arg === '--man-page')) return
  for (const option of optionsOf(verb)) {
    const { name, value, summary, many } = option
    const flags = value === undefined ? `--${name}` : `--${name} <${value}${many ? '...' : ''}>`
    const inEnvironment =
      name === 'consistency' || name === 'timeout-ms' || option === KEYSPACE_OPTION
    if (inEnvironment) command.addOption(withEnvironment(flags, name, summary))
    else command.option(flags, summary)
  }
  addConnectOptions(command)
  command
    .option('--escapes', 'decode \\xNN, \\n and similar escapes in arguments')
    .addHelpText(
      'after',
      `\nExamples:\n${verb.examples.map((each) => `  cassio ${each}\n`).join('')}`,
    )
    .action(async () => {
      forgetUnfitLevel(command, verb)
      const run =
        verb.name === 'token'
          ? (require('../commands/token') as typeof import('../commands/token')).runToken
          : (require('../commands/verb') as typeof import('../commands/verb')).runVerbCommand
      finish(await run(verb, command.args, command.opts(), args.slice(1), io))
    })
}

/** A level for reads and writes in the environment or the URL must not keep `watch` from running. */
function forgetUnfitLevel(command: Command, verb: Verb): void {
  const levels = verb.options.find(({ name }) => name === 'consistency')?.choices
  if (levels === undefined || command.getOptionValueSource('consistency') !== 'env') return
  if (levels.includes(command.getOptionValue('consistency').toUpperCase())) return
  command.setOptionValue('consistency', undefined)
}

/** The connection flags that `--help` shows. The others are listed only by `--help-all`. */
const USUAL_CONNECT_FLAGS = /^--(contact|config|secret-file|user)$/

function addConnectOptions(command: Command): void {
  const ownCount = command.options.length
  command
    .addOption(
      withEnvironment(
        '--contact <HOST:PORT,...>',
        'contact',
        'nodes to contact first, or a cassio:// URL (default: CASSIO_URL, else the cluster in ' +
          './data or another folder here, else the service on this machine, else 127.0.0.1:9000)',
      ),
    )
    .addOption(
      configOption(
        'settings file of a node: without --contact, that node is contacted, with its secret',
      ),
    )
    .addOption(secretFileOption())
  // `cassio agent` defines its own --datacenter, with another meaning, so it is skipped here. This
  // flag's variable is CASSIO_CLIENT_DATACENTER, because CASSIO_DATACENTER configures a node.
  if (!command.options.some(({ long }) => long === '--datacenter')) {
    const own =
      'the datacenter whose nodes to use; LOCAL consistency levels need it if there are several'
    const others =
      'the datacenters for LOCAL consistency levels after its own has been silent for 5 s'
    command
      .addOption(withEnvironment('--datacenter <NAME>', 'client-datacenter', own))
      .addOption(withEnvironment('--failover <NAME,...>', 'failover', others))
  }
  for (const { name, value, summary } of LOGIN_OPTIONS) {
    // A verb may have its own flag of this name. `sortSharedFlags` decides which is meant.
    if (command.options.some(({ long }) => long === `--${name}`)) continue
    command.option(value === undefined ? `--${name}` : `--${name} <${value}>`, summary)
  }
  const rareOptions = command.options
    .slice(ownCount)
    .filter(({ long }) => !USUAL_CONNECT_FLAGS.test(long!))
  addHelpAll(command, rareOptions)
}

function dataOption(): Option {
  return new Option('--data <DIR>', 'directory of the cluster').default('data')
}
