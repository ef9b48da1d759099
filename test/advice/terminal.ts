import * as env from '@cassiopeia/env'
import * as connect from '../../packages/cli/src/commands/connect'
import { main } from '../../packages/cli/src/main'
import * as repositories from '../../packages/cli/src/verbs/backup/open-repository'
import { fakeIo } from '../../packages/cli/test/fake-io'

/** Runs the real `cassio` command in a simulation, with its network and its time. */
export class Terminal {
  readonly ports: env.Ports
  secret: string | undefined

  constructor(
    private readonly simulation: env.Simulation,
    private readonly contacts: () => readonly string[],
  ) {
    const { ports } = simulation.process('terminal')
    this.ports = ports
    const { openClient } = connect
    jest
      .spyOn(connect, 'openClient')
      .mockImplementation((settings) => openClient(settings, { ports }))
    jest.spyOn(repositories, 'backupPorts').mockReturnValue(ports)
    const clock = { nowMs: () => simulation.nowMs, pause: (ms: number) => simulation.sleep(ms) }
    jest.replaceProperty(env as { processClock: env.RetryClock }, 'processClock', clock)
  }

  /** Types a command, and agrees to a change of members. @returns what the command has printed. */
  async type(command: string, exitCodes = [0], contact = this.contacts().join()): Promise<string> {
    const [program, ...words] = command.split(/ +/)
    expect(program).toBe('cassio')
    const yes = words[0] === 'members' && words.length > 1 ? ['--yes'] : []
    const io = fakeIo('', { ...this.simulation.variables, CASSIO_SECRET: this.secret })
    const code = await main([...words, ...yes, '--contact', contact], io)
    const printed = io.out() + io.err()
    if (!exitCodes.includes(code)) throw new Error(`${command} ends with ${code}:\n${printed}`)
    return printed
  }
}
