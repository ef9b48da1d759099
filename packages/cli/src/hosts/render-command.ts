import type { Command } from 'commander'
import type { Finish } from '../begin-program'
import { withEnvironment } from '../common-options'
import type { Io } from '../io'

/** Defines `cassio render`. */
export function addRender(program: Command, io: Io, finish: Finish): Command {
  const addPrefix = (prefix: string, before: string[] = []) => [...before, prefix]
  return program
    .command('render')
    .summary('keep a file equal to a template of services and keys, and reload its program')
    .description(
      'Renders a Liquid template into FILE whenever the services or keys that it reads change. ' +
        'The old file stays if the data is incomplete, a service has shrunk by more than half, ' +
        'or the check, the reload or the probe fails.',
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
    .option('--follow <PREFIX>', 'mirror only this prefix for keys that begin with it', addPrefix)
    .option('--state <DIR>', 'keeps the data of the last good file (default .FILE.cassio)')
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
