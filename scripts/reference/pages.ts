import { renderCli } from './cli'
import { renderNodeOptions } from './node-options'
import { renderSdk } from './sdk'

/** Returns the texts of the generated pages, by their paths in `docs/reference`. */
export function renderPages(): Map<string, string> {
  return new Map([
    ...renderSdk(),
    ['cli.md', renderCli()],
    ['node-options.md', renderNodeOptions()],
  ])
}
