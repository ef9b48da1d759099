import type { CassioClient } from '@cassiopeia/client'
import type { Logger } from '@cassiopeia/env'
import type { Copies } from '../copies/copies'
import type { RenderPorts } from '../render/program'
import { type RenderEvent, Renderer } from '../render/renderer'
import type { FileSettings } from '../render/settings'
import type { SourceMirror } from '../render/sources'
import type { Template } from '../render/template'
import { Turns } from '../render/turns'

/** One file that the agent renders from a template: an item of the setting `files:`. */
export interface RenderedFile {
  readonly settings: FileSettings
  readonly template: Template
}

/** Gives files the same `Turns` if they have the same check or reload, and so the same program. */
export function withTurns(files: readonly RenderedFile[]): (RenderedFile & { turns: Turns })[] {
  const byCommand = new Map<string, Turns>()
  return files.map((file) => {
    const { check, run, signal } = file.settings
    const commands = [run, signal?.pidFile, check].filter((each) => each !== undefined)
    const turns = commands.map((each) => byCommand.get(each)).find(Boolean) ?? new Turns()
    for (const command of commands) byCommand.set(command, turns)
    return { ...file, turns }
  })
}

/** Opens a file's renderer. It shares the agent's mirrors, and opens any others that it needs. */
export function openFile(
  { settings, template, turns }: RenderedFile & { turns: Turns },
  host: string,
  client: CassioClient,
  copies: Copies,
  ports: RenderPorts,
): Promise<Renderer> {
  const logger = ports.logger.child({ file: settings.file })
  const mirror = (prefix: string): SourceMirror => {
    const shared = copies.find(prefix)?.mirror
    if (shared === undefined) return client.mirror(prefix)
    return {
      changes: () => shared.changes(),
      getEntry: (key) => shared.getEntry(key),
      keys: () => shared.keys(),
      get staleMs() {
        return shared.staleMs
      },
      async close() {},
    }
  }
  const follow = [...settings.follow, ...copies.all.map(({ prefix }) => prefix)]
  return Renderer.open({
    settings: { ...settings, follow },
    template,
    host,
    client,
    mirror,
    turns,
    ports: { ...ports, logger },
    onEvent: (event) => log(logger, event),
  })
}

function log(logger: Logger, event: RenderEvent): void {
  if (event.type === 'written') logger.info('a file was written', { bytes: event.bytes })
  else if (event.type === 'current') logger.info('a file is current')
  else {
    const { kind, message: reason, exitCode } = event
    logger[kind === 'spread' ? 'info' : 'warn']('a file lacks changes', { kind, reason, exitCode })
  }
}
