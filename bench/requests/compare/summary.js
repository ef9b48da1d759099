const { spreadOf } = require('../../common/spread')
const { allowsRatio } = require('../../common/warm-up')
const { GROUPS } = require('./groups')
const { SYSTEMS } = require('./systems')

/**
 * Medians and spreads of the samples of all rounds, by group and workload; and with each peer the
 * ratio of our rate to its own. Ratios are made within each round, where the two were measured a
 * moment apart, and then summed up like all else.
 */
function summarize(samples) {
  return GROUPS.flatMap(({ name, title, systems, showsMemory = false }) => {
    const own = samples.filter(({ group }) => group === name)
    if (own.length === 0) return []
    const workloads = [...new Set(own.map(({ workload }) => workload))].map((workload) => {
      const rows = own.filter((sample) => sample.workload === workload)
      return { title: workload, figures: figuresOf(rows), ratios: ratiosOf(rows) }
    })
    const measured = systems.filter((system) => own.some((sample) => sample.system === system))
    const warmUps = own.filter(({ warmth }) => warmth).map(({ figures: _, ...sample }) => sample)
    return [{ name, title, systems: measured, showsMemory, workloads, warmUps }]
  })
}

/** @returns for each system the spread of each of its figures */
function figuresOf(rows) {
  const figures = {}
  for (const { system } of rows) {
    const rounds = rows.filter((row) => row.system === system).map((row) => row.figures)
    figures[system] ??= Object.fromEntries(
      Object.keys(rounds[0])
        // What this machine cannot tell is not there.
        .filter((name) => rounds.every((figure) => figure[name] !== undefined))
        .map((name) => [name, spreadOf(rounds.map((figure) => figure[name]))]),
    )
  }
  return figures
}

function ratiosOf(rows) {
  const ratios = {}
  const isOurs = ({ system }) => SYSTEMS[system].peer === 'cassio'
  for (const peer of rows.filter((row) => !isOurs(row) && row.figures.rate !== undefined)) {
    const ours = rows.find((row) => isOurs(row) && row.round === peer.round)
    if (ours === undefined) continue
    if (SYSTEMS[peer.system].mustShowWarmth && !allowsRatio(peer.warmth, peer.seconds)) continue
    ratios[peer.system] ??= []
    ratios[peer.system].push(ours.figures.rate / peer.figures.rate)
  }
  return Object.fromEntries(
    Object.entries(ratios).map(([system, values]) => [system, spreadOf(values)]),
  )
}

module.exports = { summarize }
