import { readFile, realpath } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { type FileSettings, type RenderedFile, readFileSettings, Template } from '@cassiopeia/agent'
import type { Logger } from '@cassiopeia/env'
import { decodeText } from '@cassiopeia/protocol'
import { configError } from '../secret'
import type { AgentFile } from './agent-settings'

/** @throws CassioError CASSIO_CONFIG for an unreadable file, CASSIO_INVALID for a bad template. */
export async function readTemplate({
  template,
  file,
}: Pick<FileSettings, 'template' | 'file'>): Promise<Template> {
  const bytes = await readFile(template).catch((error: Error) => {
    throw configError(`the template ${template} cannot be read: ${error.message}`)
  })
  const [from, to] = await Promise.all([template, file].map((path) => realpath(path).catch(String)))
  if (from === to) throw configError(`${file} is the template itself; name another file to write`)
  return new Template(decodeText(bytes, { what: template }), template)
}

/**
 * Reads the templates again at each SIGHUP. Ignores SIGUSR1 and SIGUSR2, with which other servers
 * reload: by default the first opens a debugger's port, and the second ends the process.
 * @param use Called with the new templates. An invalid template is logged and passed as undefined.
 * @returns a function that removes the listeners.
 */
export function reloadAtHangUp(
  files: readonly FileSettings[],
  logger: Logger,
  use: (templates: (Template | undefined)[]) => void,
): () => void {
  const read = (settings: FileSettings) =>
    readTemplate(settings).catch(({ message }: Error) => {
      logger.warn('the old template stays in use', { reason: message })
      return undefined
    })
  let reading = Promise.resolve()
  const reload = () => {
    reading = reading.then(async () => use(await Promise.all(files.map(read))))
  }
  const ignore = (signal: string) => logger.warn('signal ignored; SIGHUP reloads', { signal })
  process.on('SIGHUP', reload).on('SIGUSR1', ignore).on('SIGUSR2', ignore)
  return () => void process.off('SIGHUP', reload).off('SIGUSR1', ignore).off('SIGUSR2', ignore)
}

/**
 * Reads the `files:` list of an agent's settings, and appends its errors to `mistakes`.
 * @param path The settings file. Relative paths are resolved from its directory.
 */
export async function readFiles(
  { lists, mistakes }: AgentFile,
  path = '',
): Promise<RenderedFile[]> {
  const beside = (each: string) => resolve(dirname(path), each)
  const files: RenderedFile[] = []
  for (const { fields, line } of lists.files ?? []) {
    const parsed = readFileSettings(fields)
    if (Array.isArray(parsed)) {
      mistakes.push(...parsed.map((message) => ({ line, message })))
      continue
    }
    const { template, file, state, signal } = parsed
    const settings = {
      ...parsed,
      template: beside(template),
      file: beside(file),
      state: state && beside(state),
      signal: signal && { ...signal, pidFile: beside(signal.pidFile) },
    }
    try {
      if (files.some((each) => each.settings.name === settings.name)) {
        throw configError(`two files have the name ${settings.name}; give one of them another name`)
      }
      files.push({ settings, template: await readTemplate(settings) })
    } catch (error) {
      mistakes.push({ line, message: (error as Error).message })
    }
  }
  return files
}
