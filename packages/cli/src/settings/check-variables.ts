import { nearest, withSameWords } from '@cassiopeia/protocol'
import { NODE_OPTION_TABLE } from '@cassiopeia/server'
import { environmentName } from '../commands/node-flags'
import { configError } from '../commands/secret'
import { allFlags, type Texts } from './node-settings'

/** Valid variables that are not node options: they configure the command line or S3. */
const OTHER_VARIABLES: readonly string[] = Object.freeze(
  [
    'SECRET',
    'CONFIG',
    'CONTACT',
    'URL',
    'CONSISTENCY',
    'TIMEOUT_MS',
    'HISTORY',
    'DEBUG',
    'USER',
    'PASSWORD',
    'PASSWORD_FILE',
    'TOKEN',
    'TOKEN_FILE',
    'TLS_SERVERNAME',
    'S3_ADDRESSING',
    'S3_ENCRYPTION',
    'S3_KMS_KEY',
    'S3_STORAGE_CLASS',
  ].map((name) => `CASSIO_${name}`),
)

/**
 * Returns a warning for each unknown CASSIO_* variable that resembles a setting. Other unknown
 * variables cause no warning, because Kubernetes may set them.
 *
 * @throws CassioError CASSIO_CONFIG if a variable has the words of a setting in another order, and
 * the setting's own variable is missing. It is surely meant, and the node would use the default.
 */
export function checkVariables(environment: Texts): string[] {
  const flags = allFlags(NODE_OPTION_TABLE)
  const known = flags.map(({ name }) => environmentName(name))
  const warnings: string[] = []
  const mistakes: string[] = []
  for (const name of Object.keys(environment)) {
    if (!name.startsWith('CASSIO_') || known.includes(name) || OTHER_VARIABLES.includes(name))
      continue
    const reordered = withSameWords(name, known)
    if (reordered !== undefined && environment[reordered] === undefined) {
      mistakes.push(`${name} is not a setting: rename it to ${reordered}`)
    }
    // The user may have used the option's internal name, such as `replicationFactor` for `rf`.
    const word = name.slice('CASSIO_'.length).replaceAll('_', '').toLowerCase()
    const meant = flags.findIndex(({ option }) => option.toLowerCase() === word)
    const near = known[meant] ?? nearest(name, known)
    if (near !== undefined) warnings.push(`${name} is not used; did you mean ${near}?`)
  }
  if (mistakes.length > 0) throw configError(mistakes.join('; '))
  return warnings
}
