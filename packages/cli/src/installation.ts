import { join } from 'node:path'
import { readBuiltIn } from '@cassiopeia/env'

/** This package's directory. The code runs from its subfolder `src`, `dist` or `bundle`. */
export const PACKAGE_DIRECTORY = join(__dirname, '..')

/** The version in package.json. The bundler includes that file in the bundle. */
export function readVersion(): string {
  return (require('../package.json') as { version: string }).version
}

/** The licenses of the bundled packages, and of Node.js in an executable that contains it. */
export function readLicenses(): string {
  return readBuiltIn(join(PACKAGE_DIRECTORY, 'bundle', 'licenses.txt'))
}
