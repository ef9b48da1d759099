/**
 * Jest's environment for Node, without a leak that slows down all later files of a worker.
 *
 * Jest makes an `AsyncLocalStorage` for each test file and never disables it. Before Node 24, every
 * new promise gets a property for each enabled storage of the process. After some dozen files a
 * simulated cluster runs many times slower. So the storages of a file are disabled when it ends.
 */
const { AsyncLocalStorage } = require('node:async_hooks')
const { TestEnvironment } = require('jest-environment-node')

/** The storages that the current file has used. A process runs one file at a time. */
const storages = new Set()

const { run } = AsyncLocalStorage.prototype
AsyncLocalStorage.prototype.run = function (...args) {
  storages.add(this)
  return run.apply(this, args)
}

class SandboxEnvironment extends TestEnvironment {
  async teardown() {
    for (const storage of storages) storage.disable()
    storages.clear()
    await super.teardown()
  }
}

module.exports = { SandboxEnvironment }
