/** The `cassio` command as a function: `main(args, io)`, with the caller's own streams. */

export { main, runProcess } from './main'
export { ExitCode } from './process/exit-codes'
export { type Io, makeIo } from './process/io'
