import type { Command } from 'commander'
import type { Io } from '../../process/io'
import { killAfterFlag, SERVICE_KILL_AFTER } from '../../process/kill-after'
import type { Finish } from '../../program/begin-program'
import { withEnvironment } from '../common-options'
import {
  AGENT_DEFAULT,
  AGENT_FLAGS,
  type AgentFlag,
  HOST_FLAGS,
  KEYSPACE_FLAG,
} from './agent-flags'

const JSON_FLAG: AgentFlag = { name: 'json', summary: 'print lines of JSON' }

const SERVICE_FLAGS: readonly AgentFlag[] = [
  { name: 'port', value: 'PORT', summary: 'where the service listens' },
  { name: 'id', value: 'ID', summary: 'tells instances on one host apart (default NAME-PORT)' },
  { name: 'tag', value: 'TAG', summary: 'a tag', many: true },
  { name: 'meta', value: 'NAME=VALUE', summary: 'further data for its users', many: true },
  {
    name: 'check',
    value: 'CHECK',
    summary: 'http://HOST:PORT/PATH, tcp://HOST:PORT, run:COMMAND or ttl:DURATION',
    many: true,
  },
  { name: 'every', value: 'DURATION', summary: 'time between checks (default 5s)' },
  { name: 'timeout', value: 'DURATION', summary: 'time limit of a check (default 2s)' },
  { name: 'failures', value: 'N', summary: 'failed checks in a row until critical (default 2)' },
  { name: 'remove-after', value: 'DURATION', summary: 'unlist it while critical for longer' },
  { name: 'drain', value: 'DURATION', summary: 'time until a signal is passed on (default 2s)' },
  killAfterFlag(SERVICE_KILL_AFTER),
  { name: 'maintenance', value: 'on|off', summary: 'take NAME on this host out of use, or back' },
  ...HOST_FLAGS,
  JSON_FLAG,
]

/** Defines `service`, `services`, `hosts` and `agent`. Their code is in a separate bundle. */
export function addHostCommands(
  program: Command,
  io: Io,
  finish: Finish,
  addConnectOptions: (command: Command) => void,
  args: readonly string[],
): void {
  const define = (name: string, flags: readonly AgentFlag[], examples: readonly string[]) => {
    const command = program.command(name)
    // Only the command in use gets its flags, because defining all would slow down every start.
    if (!args.includes(name) && !args.includes('--man-page')) return command
    for (const flag of flags) addFlag(command, flag)
    addConnectOptions(command)
    const lines = examples.map((each) => `  cassio ${each}\n`)
    return command.addHelpText('after', `\nExamples:\n${lines.join('')}`)
  }
  const lists = () => require('./lists') as typeof import('./lists')

  define('service', SERVICE_FLAGS, [
    'service web --port 8080 --check http://localhost:8080/health -- ./server',
    'service db --port 5432 --check tcp://localhost:5432',
    "service --maintenance on web 'new disk'",
  ])
    .summary('register a service while its program runs and its checks pass')
    .description(
      'Runs COMMAND and registers it as an instance of NAME; without COMMAND it registers a program ' +
        'that runs already, until Ctrl-C. At a signal it lists the instance as draining, waits, and ' +
        'passes the signal on. It exits with the code of COMMAND.',
    )
    .argument('<NAME>')
    .argument(
      '[COMMAND...]',
      'the program and its arguments, after --; or a reason for maintenance',
    )
    .action(async (name: string, words: string[], flags) => {
      const { runService } = require('./service') as typeof import('./service')
      finish(await runService(name, words, flags, io))
    })

  const all = { name: 'all', summary: 'also the instances that are not healthy' }
  const follow = { name: 'follow', summary: 'then print each change, until Ctrl-C' }
  define(
    'services',
    [all, follow, KEYSPACE_FLAG, JSON_FLAG],
    ['services', 'services web --all --follow'],
  )
    .summary('list the healthy instances of services; exit code 1 if there is none')
    .argument('[NAME]', 'only this service')
    .action(async (name: string | undefined, flags) => {
      finish(await lists().runServices(name, flags, io))
    })

  const label = { name: 'label', value: 'NAME[=VALUE]', summary: 'only with it', many: true }
  define('hosts', [label, KEYSPACE_FLAG, JSON_FLAG], ['hosts --label disk=ssd'])
    .summary('list the hosts that run an agent; exit code 1 if there is none')
    .action(async (flags) => finish(await lists().runHosts(flags, io)))

  const agent = define(
    'agent',
    [...AGENT_FLAGS, JSON_FLAG],
    ['agent --config /etc/cassiopeia/agent.yaml', 'agent --data agent --mirror config/'],
  )
    .summary("register this host's services, and answer its programs by Consul's API and DNS")
    .description(
      'Keeps copies of all services and hosts, and answers from them, also while it is cut off. ' +
        'The settings file takes each flag without its dashes, and lists of services and files.',
    )
    .action(async (flags) => {
      const { runAgent } = require('./agent') as typeof import('./agent')
      finish(await runAgent(flags, io))
    })
  const config = agent.options.find(({ long }) => long === '--config')
  // The agent has its own environment variable: CASSIO_CONFIG names a node's settings file.
  if (config !== undefined) config.env('CASSIO_AGENT_CONFIG').description = "the agent's settings"
  agent
    .command('status')
    .summary('show the age of its data, and its services; exit code 1 if it is not up to date')
    .addOption(withEnvironment('--agent <HOST:PORT>', 'agent', `default ${AGENT_DEFAULT}`))
    .option('--json', 'print one line of JSON')
    .action(async (_, command: Command) => {
      const { runAgentStatus } = require('./agent-status') as typeof import('./agent-status')
      finish(await runAgentStatus(command.optsWithGlobals(), io))
    })
}

function addFlag(command: Command, { name, value, summary, many }: AgentFlag): void {
  const flags = value === undefined ? `--${name}` : `--${name} <${value}>`
  if (!many) command.option(flags, summary)
  else {
    const add = (text: string, before: string[] = []) => [...before, text]
    command.option(flags, `${summary}; may be repeated`, add)
  }
}

export function addRender(program: Command, io: Io, finish: Finish): Command {
  const addPrefix = (prefix: string, before: string[] = []) => [...before, prefix]
  return program
    .command('render')
    .summary('keep a file equal to a template of services and keys, and reload its program')
    .description(
      'Renders a Liquid template into FILE whenever the services or keys that it reads change. ' +
        'The old file stays if the data is incomplete, a service has shrunk by more than half, ' +
        'or the check, the reload or the probe fails. SIGHUP reads the template again.',
    )
    .argument('<TEMPLATE>', 'a Liquid template')
    .argument('[FILE]', 'the file to write; --dry-run needs none')
    .option('--check <COMMAND>', 'must accept the new text, which is in $FILE')
    .option('--run <COMMAND>', 'reloads the program after the file has changed')
    .option('--signal <NAME>', 'reloads it with a signal instead, such as HUP')
    .option('--pid-file <PATH>', 'has the number of the process that gets the signal')
    .option('--command-timeout <DURATION>', 'time limit of the check and the reload (default 30s)')
    .option('--probe <URL>', 'must pass after the reload, or the change is undone; or run:COMMAND')
    .option('--probe-for <DURATION>', 'how long the probe watches the program (default 2s)')
    .option(
      '--wait <MIN:MAX>',
      'wait until the data is quiet for MIN, at most MAX (default 1s:10s)',
    )
    .option('--spread <DURATION>', 'new values wait a random time up to this (default 30s)')
    .option('--accept', 'write the first text even if a service has shrunk or it has a verdict')
    .option('--name <NAME>', 'hosts with the same name share verdicts (default: name of FILE)')
    .option('--host <NAME>', "name of this host (default: the system's)")
    .option('--keyspace <NAME>', KEYSPACE_FLAG.summary)
    .option('--follow <PREFIX>', 'mirror only this prefix for keys that begin with it', addPrefix)
    .option('--state <DIR>', 'keeps the data of the last good file (default .FILE.cassio)')
    .option(
      '--in-place',
      'overwrite FILE instead of renaming a new one (default: if it is mounted)',
    )
    .option('--once', 'write the file and end; exit code 1 if the old one was kept')
    .option('--dry-run', 'print the text, and write and run nothing')
    .addOption(
      withEnvironment(
        '--timeout-ms <MS>',
        'timeout-ms',
        'how long --once and --dry-run wait for the data (default 30000)',
      ),
    )
    .option('--json', 'print one line of JSON for each event')
    .addHelpText(
      'after',
      `
Examples:
  cassio render nginx.liquid --dry-run
  cassio render nginx.liquid /etc/nginx/upstreams.conf --check 'nginx -t' --run 'systemctl reload nginx'
  cassio render haproxy.liquid haproxy.cfg --check 'haproxy -c -f "$FILE"' --signal USR2 --pid-file haproxy.pid
`,
    )
    .action(async (template: string, file: string | undefined, flags) => {
      const { runRender } = require('./render') as typeof import('./render')
      finish(await runRender(template, file, flags, io))
    })
}
