/**
 * Makes imports between TypeScript sources as cheap as property reads.
 *
 * swc turns each export into a getter, and each `index.ts` adds another getter on top. V8 does not
 * inline them, which costs simulations a tenth of their time. So a module that has loaded replaces
 * its exports by their values. It keeps the getters if a value may still change: with `export let`,
 * and where a cycle of imports has not initialized a value yet.
 */
const FOOTER = `
try {
  const values = { ...exports }
  if (!Object.values(values).includes(undefined)) {
    module.exports = Object.defineProperty(values, '__esModule', { value: true })
  }
} catch {}
`

/** @returns the text to append to the CommonJS that swc has made from `source`. */
function plainExportsFooter(source) {
  return /^export (let|var) /m.test(source) ? '' : FOOTER
}

module.exports = { plainExportsFooter }
