export const ExitCode = Object.freeze({
  ok: 0,
  /** The answer is no: for example the key has no value, or not all nodes run. */
  no: 1,
  /** The command has failed, and has printed the error with its CASSIO_* code. */
  error: 2,
  /** A node failed or cannot start right now. Starting it again may help. */
  fatal: 3,
  /** A signal stopped the command. The signal's number is added to this, as shells do. */
  signal: 128,
})
