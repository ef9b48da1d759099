import { CassioError } from '@cassiopeia/protocol'
import { NODE_OPTION_TABLE, type NodeSettings, parseNodeOptions } from '@cassiopeia/server'
import {
  attributeName,
  CORES,
  environmentName,
  nodeFlags,
  parseNodeFlags,
} from '../commands/node-flags'
import { oneOf } from '../commands/node-log'
import { type NodeSecrets, readNodeSecrets } from '../commands/secret'
import { type LayeredSettings, type Texts, withSettingsFile } from './node-settings'

export interface CheckedSettings<Given extends Texts> extends LayeredSettings<Given> {
  readonly parsed: NodeSettings
  /** A secret file may be a pipe, which cannot be read again. */
  readonly secrets: NodeSecrets
}

/**
 * Reads a node's settings from flags, environment and file, and validates them as the node would.
 *
 * @throws CassioError CASSIO_CONFIG that says where each conflicting setting was given.
 */
export async function readSettings<Given extends Texts>(
  given: Given,
  environment: Texts,
): Promise<CheckedSettings<Given>> {
  const layers = await withSettingsFile(given, NODE_OPTION_TABLE, environment)
  const secrets = readNodeSecrets(layers.texts, environment)
  const options = parseNodeFlags(nodeFlags(NODE_OPTION_TABLE), layers.texts)
  try {
    const parsed = parseNodeOptions({ ...options, ...secrets })
    const cores = oneOf(CORES, 'cores', layers.texts.cores ?? '1')
    if (cores !== '1') {
      const { checkCores } = require('../lanes/machine') as typeof import('../lanes/machine')
      checkCores(cores, { ...options, ...secrets })
    }
    return { ...layers, parsed, secrets }
  } catch (error) {
    throw error instanceof CassioError ? withSources(error, given, layers) : error
  }
}

function withSources(error: CassioError, given: Texts, { inFile }: LayeredSettings<Texts>): Error {
  const sources = nodeFlags(NODE_OPTION_TABLE).flatMap(({ name, option }) => {
    const attribute = attributeName(name)
    const isMentioned = new RegExp(`\\b${option}(ing)?\\b`).test(error.message)
    const line = inFile.get(attribute)?.line
    if (!isMentioned) return []
    if (given[attribute] !== undefined) return [`${name}: --${name} or ${environmentName(name)}`]
    return line === undefined ? [] : [`${name}: ${given.config}, line ${line}`]
  })
  const { code, message, advice } = error
  return new CassioError(code, [message, ...sources].join('\n  '), { advice }, { cause: error })
}
