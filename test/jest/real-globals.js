/** The functions that Jest itself uses, and that a simulation may replace. */
const REAL_GLOBALS = [
  [globalThis, 'Date'],
  [Date, 'now'],
  [Math, 'random'],
  [globalThis, 'setTimeout'],
  [globalThis, 'clearTimeout'],
].map(([holder, name]) => ({ holder, name, real: holder[name] }))

/** Runs synchronous work of Jest that may fall into a simulation in the same realm. */
function withRealGlobals(work) {
  const replaced = REAL_GLOBALS.map((it) => ({ ...it, other: it.holder[it.name] })).filter(
    ({ real, other }) => other !== real,
  )
  for (const { holder, name, real } of replaced) holder[name] = real
  try {
    return work()
  } finally {
    for (const { holder, name, other } of replaced) holder[name] = other
  }
}

module.exports = { withRealGlobals }
