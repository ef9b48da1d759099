import { readLuaBinary } from '@cassiopeia/env'
import {
  formatDuration,
  NodeRefusal,
  type ReplyError,
  type RespReply,
  sha1Of,
} from '@cassiopeia/protocol'
import { SCRIPT_BYTES_MAX } from './interpreter/byte-output'
import { LuaError, type LuaLimits, ScriptStopped } from './interpreter/lua-machine'
import { type WasmModule, WebAssembly } from './interpreter/wasm-host'
import { type Script, type ScriptCall, ScriptState } from './script-state'

/** A script blocks the node while it runs. The instruction limit equals some tenths of a second. */
const LIMITS: LuaLimits = {
  memoryBytesMax: SCRIPT_BYTES_MAX,
  instructionsMax: 50_000_000,
  msMax: 1_000,
}

/**
 * Runs Lua 5.1 scripts, one at a time. A script sees only its arguments and the results of its
 * commands, and nothing of earlier scripts. So the same inputs always give the same result. Lua is
 * loaded when the first script runs.
 */
export class ScriptRunner {
  private module: WasmModule | undefined
  private state: ScriptState | undefined
  private readonly limits: LuaLimits

  constructor(
    private readonly monotonicMs: () => number,
    limits: Partial<LuaLimits> = {},
  ) {
    this.limits = { ...LIMITS, ...limits }
  }

  /** The interpreter's memory, which is kept between scripts. */
  get memoryBytes(): number {
    return this.state?.memoryBytes ?? 0
  }

  /** Compiles a script. Returns the compile error, or undefined if the script can run. */
  check(source: Buffer): ReplyError | undefined {
    return this.useState((state) => state.compile({ source, sha1: sha1Of(source) }))
  }

  /**
   * @returns ScriptFailure if the script fails; NodeRefusal if it runs out of memory.
   * @throws NodeRefusal if the script takes too long, or if a call or its reply is too large.
   * @throws whatever `call` throws.
   */
  run(script: Script, call: ScriptCall): RespReply {
    return this.useState((state) => state.run(script, call))
  }

  private useState<Result>(use: (state: ScriptState) => Result): Result {
    this.module ??= new WebAssembly.Module(readLuaBinary())
    const state = this.state ?? new ScriptState(this.module, this.limits, this.monotonicMs)
    // Take the state out, since an interrupted script ruins it. `finally` restores a usable one.
    this.state = undefined
    try {
      return use(state)
    } catch (error) {
      if (error instanceof LuaError) throw new NodeRefusal(`ERR ${error.message}`)
      if (!(error instanceof ScriptStopped)) throw error
      const { instructionsMax, msMax } = this.limits
      const limit = `${instructionsMax} instructions or ${formatDuration(msMax)}`
      throw new NodeRefusal(`ERR CASSIO_INVALID the script was stopped: it took more than ${limit}`)
    } finally {
      if (state.isReusable) this.state = state
    }
  }
}
