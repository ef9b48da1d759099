/** Calls until the turn's time is up. @returns the number of calls. */
async function callFor(turnMs, inFlight, call) {
  const endMs = performance.now() + turnMs
  let count = 0
  const caller = async () => {
    for (; performance.now() < endMs; count += 1) await call()
  }
  await Promise.all(Array.from({ length: inFlight }, caller))
  return count
}

module.exports = { callFor }
