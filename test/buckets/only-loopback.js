/** Preloaded into commands that use AWS's library, so that no mistake of a test reaches Amazon. */
const { Socket } = require('node:net')

const { connect } = Socket.prototype
Socket.prototype.connect = function (...args) {
  const [options] = args.flat()
  if (options.host === '127.0.0.1') return connect.apply(this, args)
  process.stderr.write(`the test has addressed ${options.host}\n`)
  process.exit(99)
}
