const { createHash } = require('node:crypto')

/** Looks like a node's id, and is the same in each run. */
function nodeId(index) {
  const digits = createHash('sha256').update(`node ${index}`).digest('hex')
  return digits.slice(0, 32).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
}

module.exports = { nodeId }
