import { type Harm, FAULTS as LEASE_FAULTS, type Stage } from '../leases/faults'
import type { Program } from './program'

const { 'cut a datacenter off': _, 'release during a write': __, ...SHARED } = LEASE_FAULTS

/** Aims a fault at a program that holds something, if there is one. */
function ofHolder(fault: (stage: Stage) => Harm): (stage: Stage) => Harm {
  return (stage) => {
    const holders = (stage.programs as readonly Program[]).filter(({ isHolder }) => isHolder)
    return fault(holders.length === 0 ? stage : { ...stage, programs: holders })
  }
}

export const FAULTS = {
  ...SHARED,
  'kill a holder': ofHolder(SHARED['kill a program']),
  'pause a holder': ofHolder(SHARED['pause a program']),
  'cut a holder off': ofHolder(SHARED['cut a program off']),
  "reset the programs' connections": ({ cluster, programs, random }) => {
    const { simulation, contactPoints } = cluster
    let isOver = false
    const resetting = (async () => {
      for (; !isOver; await simulation.sleep(random.below(100))) {
        const { process } = programs[random.below(programs.length)]!
        simulation.resetConnections(process, cluster.machine(random.below(contactPoints.length)))
      }
    })()
    const end = () => {
      isOver = true
      return resetting
    }
    return { reach: programs.map(({ index }) => index), end }
  },
  'move a program far away': ({ cluster, programs, random }) => {
    const { process, index } = programs[random.below(programs.length)]!
    const setDistance = (ms: number) => {
      for (const node of cluster.contactPoints.keys()) {
        cluster.simulation.setDistance(process, cluster.machine(node), ms)
      }
    }
    setDistance(random.between(50, 700))
    return { reach: index, end: () => setDistance(0) }
  },
} satisfies Record<string, (stage: Stage) => Harm>

export type FaultName = keyof typeof FAULTS
