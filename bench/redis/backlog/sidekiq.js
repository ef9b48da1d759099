const { execFile } = require('node:child_process')
const { join } = require('node:path')
const { promisify } = require('node:util')
const { outputOf } = require('../../peers/launch')

const RUBY = process.env.CASSIO_TEST_RUBY ?? 'ruby'
const PROGRAM = join(__dirname, 'sidekiq_job.rb')

/** Sidekiq, filled by `perform_bulk`. */
module.exports = {
  name: 'Sidekiq',
  needs: 'CASSIO_TEST_RUBY names no Ruby that has sidekiq; bench/README.md says how to install it',
  workers: 1,
  concurrency: 50,
  lists: ['queue:default'],
  version: () => outputOf(RUBY, ['-e', 'require "sidekiq"; print Sidekiq::VERSION']),
  numberOf: (text) => JSON.parse(text).args[0],

  async fill({ address, jobs }) {
    const env = { ...process.env, BACKLOG_ADDRESS: address }
    await promisify(execFile)(RUBY, ['-r', PROGRAM, '-e', `fill(${jobs})`], { env })
  },

  worker: ({ concurrency }) => [
    ...[RUBY, '-e', 'load Gem.activate_bin_path("sidekiq", "sidekiq")', '--'],
    ...['--require', PROGRAM, '--environment', 'production', '--concurrency', String(concurrency)],
  ],
}
