/** The rule that decides whether a shortcut stays. */

/** Processor time or bytes without a shortcut, over those with it. This is a saving of a fifth. */
const SAVING_MIN = 1.25

const Verdict = Object.freeze({
  keep: 'keep',
  keepForBytes: 'keep for bytes',
  remove: 'remove',
})

function verdictOf({ cpuGain, bytesGain }) {
  if (cpuGain.median >= SAVING_MIN) return Verdict.keep
  return bytesGain?.median >= SAVING_MIN ? Verdict.keepForBytes : Verdict.remove
}

module.exports = { SAVING_MIN, Verdict, verdictOf }
