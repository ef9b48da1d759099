const { spreadOf } = require('../../common/spread')
const { FIGURES } = require('./figures')

/** Medians and spreads of the series, in the order of the figures. */
function summarize(series) {
  const place = (one) => FIGURES.findIndex(({ id }) => id === one.figure)
  for (const one of series) {
    if (place(one) < 0) throw new Error(`figures.js does not know '${one.figure}'`)
  }
  return series
    .map((one) => ({ ...one, stores: mapValues(one.values, spreadOf) }))
    .sort((a, b) => a.valueBytes - b.valueBytes || place(a) - place(b))
    .map(({ valueBytes, figure, stores, values }) => {
      const { title, unit, less = false } = FIGURES.find(({ id }) => id === figure)
      return { valueBytes, figure, title, unit, less, stores, values }
    })
}

/** Our medians over each peer's: above 1 ours is more, whether or not more is better. */
function ratiosOf(summary) {
  return summary.flatMap(({ valueBytes, figure, title, less, stores }) => {
    const { against = figure, alone = false } = FIGURES.find(({ id }) => id === figure)
    if (alone || stores.ours === undefined) return []
    const peers = find(summary, valueBytes, against)?.stores ?? {}
    const over = {}
    for (const [peer, { median }] of Object.entries(peers)) {
      if (peer !== 'ours') over[peer] = stores.ours.median / median
    }
    return Object.keys(over).length === 0 ? [] : [{ valueBytes, figure, title, less, over }]
  })
}

function find(summary, valueBytes, figure) {
  return summary.find((one) => one.valueBytes === valueBytes && one.figure === figure)
}

function mapValues(object, map) {
  return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, map(value)]))
}

module.exports = { ratiosOf, summarize }
