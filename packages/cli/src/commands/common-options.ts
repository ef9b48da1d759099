import { type Command, Option } from 'commander'
import { environmentName } from './node-flags'

export function withEnvironment(flags: string, name: string, summary: string): Option {
  return new Option(flags, summary).env(environmentName(name))
}

export function secretFileOption(): Option {
  return withEnvironment(
    '--secret-file <PATH>',
    'secret-file',
    'file that contains the shared secret',
  )
}

export function configOption(summary: string): Option {
  return withEnvironment('--config <FILE>', 'config', summary)
}

export function logLevelOption(): Option {
  return withEnvironment(
    '--log-level <LEVEL>',
    'log-level',
    'debug, info, warn, error or silent (default info)',
  )
}

/** Joins the values of a repeated flag into one comma-separated list. */
export function addToList(text: string, before: string | undefined): string {
  return before === undefined ? text : `${before},${text}`
}

/**
 * Leaves `rareOptions` out of `--help`, and adds `--help-all`, which prints them too. They are
 * hidden only while help is printed, so that Commander still suggests them after a typo.
 */
export function addHelpAll(command: Command, rareOptions: readonly Option[]): void {
  command
    .option('--help-all', 'print help with the less common flags too')
    .on('option:help-all', () => command.setOptionValue('helpAll', true).help())
    .addHelpText('before', () => {
      for (const option of rareOptions) option.hideHelp(!command.getOptionValue('helpAll'))
      return ''
    })
}
