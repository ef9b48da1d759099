import { join } from 'node:path'
import { readBuiltIn } from './built-in'

/** Defined by the bundler: the path of the page relative to the bundle. */
declare const CONSOLE_PATH: string | undefined

/** Reads the console as one HTML page, which `scripts/console.js` makes. */
export function readConsolePage(): string {
  const path =
    typeof CONSOLE_PATH === 'string' ? CONSOLE_PATH : '../../../../console/dist/console.html'
  return readBuiltIn(join(__dirname, path))
}
