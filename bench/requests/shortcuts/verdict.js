/** The rule that decides whether a shortcut stays. */

/** Processor time or bytes without a shortcut, over those with it. This is a saving of a fifth. */
const SAVING_MIN = 1.25

/**
 * Plain sets and gets must never cost more than before. These shortcuts serve only such requests,
 * so they stay as long as they save anything.
 */
const FOR_PLAIN_REQUESTS = ['coordinator.single-replica', 'redis.gathered-reads']

const Verdict = Object.freeze({
  keep: 'keep',
  keepForBytes: 'keep for bytes',
  keepForPlainRequests: 'keep for plain requests',
  remove: 'remove',
})

function verdictOf({ shortcut, cpuGain, bytesGain }) {
  if (cpuGain.median >= SAVING_MIN) return Verdict.keep
  if (bytesGain?.median >= SAVING_MIN) return Verdict.keepForBytes
  const isExcused = FOR_PLAIN_REQUESTS.includes(shortcut) && cpuGain.median > 1
  return isExcused ? Verdict.keepForPlainRequests : Verdict.remove
}

module.exports = { SAVING_MIN, Verdict, verdictOf }
