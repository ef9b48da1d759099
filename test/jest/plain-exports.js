/**
 * Makes imports between TypeScript sources as cheap as property reads.
 *
 * swc turns each export into a getter, and each `index.ts` adds another getter on top. V8 does not
 * inline them, which costs simulations a tenth of their time. So a module that has loaded replaces
 * its exports by their values. It keeps the getters of values that may still change: all of a
 * module with `export let`, and those that a cycle of imports has not initialized yet.
 */
const FOOTER = `
{
  const plain = Object.defineProperty({}, '__esModule', { value: true })
  for (const name of Object.keys(exports)) {
    let value
    try { value = exports[name] } catch {}
    if (value !== undefined) plain[name] = value
    else Object.defineProperty(plain, name, Object.getOwnPropertyDescriptor(exports, name))
  }
  if (module.exports === exports) module.exports = plain
}
`

/** @returns the text to append to the CommonJS that swc has made from `source`. */
function plainExportsFooter(source) {
  return /^export (let|var) /m.test(source) ? '' : FOOTER
}

module.exports = { plainExportsFooter }
