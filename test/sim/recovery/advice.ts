import type { MembersRequest } from '@cassiopeia/protocol'

/** What a text tells its reader to do. */
export type Step =
  | { readonly verb: 'touch'; readonly path: string }
  | { readonly verb: 'recover'; readonly epoch: number | true; readonly isElsewhere: boolean }
  | { readonly verb: 'salvage'; readonly directory: string; readonly withSetAside: boolean }
  | { readonly verb: 'empty' }
  | { readonly verb: 'members'; readonly change: MembersRequest }
  | { readonly verb: 'repair' }

/** A sentence that begins so applies only to a node whose machine or directory is gone. */
const IF_LOST = /^If [^,]*(lost for good|data is lost|lost its data|disk fails),/

/**
 * Returns the steps of an advice, in their order. Pure.
 * @param address The node that the advice is about.
 * @param isLost Whether the reader knows that the node's data is gone.
 */
export function stepsOf(advice: string, address: string, isLost: boolean): Step[] {
  const sentences = advice.split(/(?<=\.) (?=[A-Z])/)
  const isLater = (sentence: string) => sentence.includes('after the next start')
  return [...sentences.filter((each) => !isLater(each)), ...sentences.filter(isLater)]
    .filter((sentence) => isLost || !IF_LOST.test(sentence))
    .flatMap((sentence) => stepsOfSentence(sentence.replace('=NEW', `=${address}`)))
}

function stepsOfSentence(sentence: string): Step[] {
  const steps: Step[] = []
  const path = /touch (\S*[^\s.,])/.exec(sentence)?.[1]
  if (path) steps.push({ verb: 'touch', path })
  const directory = /cassio salvage (\S*[^\s.,])/.exec(sentence)?.[1]
  const withSetAside = sentence.includes('--set-aside')
  if (directory) steps.push({ verb: 'salvage', directory, withSetAside })
  const recover = /with --recover(?: (\d+))?/.exec(sentence)
  if (recover) {
    const isElsewhere = sentence.includes('restart another')
    steps.push({ verb: 'recover', epoch: Number(recover[1]) || true, isElsewhere })
  }
  if (/with an empty directory/.test(sentence)) steps.push({ verb: 'empty' })
  const flags = /type:? cassio members (--.*?)(?:[,.](?: |$)|$)/.exec(sentence)?.[1]
  if (flags && !/ N\b/.test(flags)) steps.push({ verb: 'members', change: changeOf(flags) })
  if (sentence.includes('cassio repair --full')) steps.push({ verb: 'repair' })
  return steps
}

function changeOf(flags: string): MembersRequest {
  const valuesOf = (flag: string) =>
    new RegExp(`--${flag} (.*?)(?: --|$)`).exec(flags)?.[1]?.split(' ')
  const [add, remove, drain, pairs, rf] = ['add', 'remove', 'drain', 'replace', 'rf'].map(valuesOf)
  const replace = pairs?.map((pair) => pair.split('=')).map(([old, by]) => ({ old: old!, by: by! }))
  return {
    ...(add && { add }),
    ...(remove && { remove }),
    ...(drain && { drain }),
    ...(replace && { replace }),
    ...(rf && { replicationFactor: Number(rf[0]) }),
    ...(flags.includes('--accept-loss') && { acceptLoss: true }),
  }
}
