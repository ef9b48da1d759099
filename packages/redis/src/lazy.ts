/** Other packages get these modules by a call, so that the index does not load them at the start. */

export function loadItemCommands(): typeof import('./commands/item-commands') {
  return require('./commands/item-commands')
}
