/** Samples where the event loop of this process spends its time. */
export interface Profiler {
  /**
   * Begins to sample the stack. This blocks the event loop for some tens of milliseconds.
   * @throws Error if this build of Node.js cannot profile.
   */
  start(intervalMs: number): Promise<RunningProfile>
}

export interface RunningProfile {
  /** Ends the sampling. Call it once. @returns the JSON of a `.cpuprofile` file. */
  stop(): Promise<Buffer>
}
