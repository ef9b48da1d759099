import { connectionIn, parseConnectionString, type Variables } from '@cassiopeia/protocol'
import type { Command } from 'commander'

/** The flags that `commands/credentials` heeds beside a secret, unlike their variables. */
const TLS_FLAGS: Variables = Object.freeze({
  '--tls-ca': 'CASSIO_TLS_CA',
  '--tls-servername': 'CASSIO_TLS_SERVERNAME',
})

/**
 * Applies the connection string of `--contact`, CASSIO_URL or CASSIO_CONTACT to a command's flags.
 * Typed flags override its parts, and its parts override other variables.
 * @returns the environment with the variables that the string stands for.
 * @throws CassioError CASSIO_CONFIG
 */
export function applyConnectionString(command: Command, environment: Variables): Variables {
  if (!command.options.some(({ long }) => long === '--contact')) return environment
  const isTyped = (name: string) => command.getOptionValueSource(name) === 'cli'
  const found = isTyped('contact')
    ? parseConnectionString(command.getOptionValue('contact'), '--contact')
    : connectionIn(isTyped('config') ? { ...environment, CASSIO_URL: undefined } : environment)
  if (found === undefined) return environment
  for (const option of command.options) {
    const name = option.attributeName()
    const variable = option.envVar ?? TLS_FLAGS[option.long ?? '']
    if (variable === undefined || !(variable in found)) continue
    if (!isTyped(name)) command.setOptionValueWithSource(name, found[variable], 'env')
    else if (name === 'contact') command.setOptionValueWithSource(name, found[variable], 'cli')
  }
  return { ...environment, ...found }
}
