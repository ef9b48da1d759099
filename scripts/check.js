/** The part of `npm test` that runs no tests: the lint, and beside it the types of the tests. */
const { runSideBySide, tsc } = require('./side-by-side')

runSideBySide(
  ['node_modules/@biomejs/biome/bin/biome', 'check', '--error-on-warnings', '.'],
  tsc('-p', 'tsconfig.tests.json'),
)
