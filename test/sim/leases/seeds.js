#!/usr/bin/env node
// Runs seeds of the world of leases from the TypeScript sources: see seeds.ts.
require('../load-typescript.js')
require('./seeds.ts')
  .main(process.argv.slice(2))
  .then((code) => {
    process.exitCode = code
  })
