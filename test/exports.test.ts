import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/**
 * The values that the index of each package has exported in the releases 0.1.0 and 0.2.0. Four
 * internal ones of 0.1.0 were gone in 0.2.0, and are not listed. Add the new names at each release.
 * After a rename, the package's `compat/deprecated.ts` keeps the former name.
 */
const RELEASED: Readonly<Record<string, readonly string[]>> = JSON.parse(
  readFileSync(join(__dirname, 'exports.json'), 'utf8'),
)

test.each(Object.keys(RELEASED))('exports: %s: has every name that was released', (name) => {
  const index: Readonly<Record<string, unknown>> = require(`../packages/${name}/src`)
  expect(RELEASED[name]!.filter((each) => index[each] === undefined)).toEqual([])
})
