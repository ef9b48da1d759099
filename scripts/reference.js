/**
 * Writes the generated pages of `docs/reference`: `npm run reference`. It reads the types that the
 * compiler wrote, so `tsc -b` comes first.
 */
require('../test/sim/load-typescript.js')
const { writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { renderPages } = require('./reference/pages.ts')

for (const [page, text] of renderPages()) {
  writeFileSync(join(__dirname, '..', 'docs', 'reference', page), text)
  console.error(page)
}
