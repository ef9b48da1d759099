/** Jest's transformer for TypeScript: swc, with plain exports. */
const { createHash } = require('node:crypto')
const { createTransformer } = require('@swc/jest')
const { plainExportsFooter } = require('./plain-exports')

const swc = createTransformer({
  jsc: { parser: { syntax: 'typescript' }, target: 'es2022' },
  module: { type: 'commonjs' },
  sourceMaps: true,
})

module.exports = {
  getCacheKey(source, ...rest) {
    const hash = createHash('sha1').update(swc.getCacheKey(source, ...rest))
    return hash.update(plainExportsFooter(source)).digest('hex')
  },
  process(source, ...rest) {
    const { code, map } = swc.process(source, ...rest)
    return { code: code + plainExportsFooter(source), map }
  },
}
