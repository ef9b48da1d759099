/**
 * Runs the Lua scripts of Redis clients. This package knows nothing of nodes: the caller passes the
 * function that executes a script's commands.
 *
 * - `interpreter/` drives Lua 5.1, compiled to WebAssembly, and converts Lua values to replies.
 * - `libraries/` has Redis' Lua libraries, and replaces the built-in functions that cannot be
 *   interrupted or that lack 64-bit integers.
 * - `prelude` is the sandbox. `script-state` is one Lua state with its compiled scripts.
 * - `script-runner` enforces the limits, and replaces a state that a script has left unusable.
 * - `script-cache` keeps script sources for EVALSHA. `shebang` reads the flags of a `#!lua` line.
 */

export { ScriptCache } from './script-cache'
export { ScriptRunner } from './script-runner'
export { type Script, type ScriptCall, ScriptFailure } from './script-state'
export { readShebang } from './shebang'
