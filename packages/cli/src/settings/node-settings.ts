import { resolve } from 'node:path'
import {
  COMMAND_FLAGS,
  type NodeFlag,
  type NodeOptionTable,
  nodeFlags,
  withoutOverruled,
} from '../commands/node-flags'
import type { FileSetting } from './parse-settings'

/** Settings as text, keyed by the camel-case name of their flag. */
export type Texts = Readonly<Record<string, string | undefined>>

export interface LayeredSettings<Given extends Texts> {
  readonly texts: Given
  /** The file's settings, including those that a flag or an environment variable overrides. */
  readonly inFile: ReadonlyMap<string, FileSetting>
}

/** All settings of a node that a flag, a variable or the file can set. */
export function allFlags(table: NodeOptionTable): NodeFlag[] {
  return [...COMMAND_FLAGS, ...nodeFlags(table)]
}

/**
 * Adds settings from the file that `--config` names. The `given` settings take precedence.
 *
 * @throws CassioError CASSIO_CONFIG that lists every mistake in the file.
 */
export async function withSettingsFile<Given extends Texts>(
  given: Given,
  table: NodeOptionTable,
  environment: Texts,
): Promise<LayeredSettings<Given>> {
  const { config: path } = given
  if (path === undefined) return { texts: given, inFile: new Map() }
  // The YAML parser is loaded only if needed.
  const { readSettingsFile } = require('./settings-file') as typeof import('./settings-file')
  const inFile = await readSettingsFile(path, allFlags(table))
  const texts: Record<string, string | undefined> = { ...given }
  const fromFile = Object.fromEntries([...inFile].map(([name, { text }]) => [name, text]))
  for (const [name, text] of Object.entries(withoutOverruled(fromFile, given))) {
    const isGiven = name === 'secretFile' && environment.CASSIO_SECRET !== undefined
    if (!isGiven) texts[name] ??= text
  }
  return { texts: texts as Given, inFile }
}

/** The settings that `cluster start` itself reads from the nodes' settings file. */
const OF_CLUSTER = Object.freeze(['cassandra', 'rf', 'secretFile', 'secretFileAlso', 'tlsCa'])

/**
 * Returns the flags of `cluster start`, with missing ones taken from its settings file.
 *
 * @throws CassioError CASSIO_CONFIG that lists every mistake in the file.
 */
export async function withClusterSettings<Given extends { readonly config?: string }>(
  given: Given,
  environment: Texts,
): Promise<Given> {
  if (given.config === undefined) return given
  const { NODE_OPTION_TABLE } = require('@cassiopeia/server') as typeof import('@cassiopeia/server')
  const { config } = given
  const { texts } = await withSettingsFile<Texts>({ config }, NODE_OPTION_TABLE, environment)
  const added = OF_CLUSTER.filter((name) => texts[name] !== undefined)
  const found = Object.fromEntries(added.map((name) => [name, texts[name]]))
  return { ...found, ...given, config: resolve(config) }
}
