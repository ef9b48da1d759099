/**
 * The part of `npm test` that runs no tests: the lint of all files, and beside it the types of
 * `bench` and `scripts`. The build has checked the types of the packages.
 */
const { runSideBySide } = require('./side-by-side')

runSideBySide(
  ['node_modules/@biomejs/biome/bin/biome', 'check', '--error-on-warnings', '.'],
  ['scripts/check-scripts.js'],
)
