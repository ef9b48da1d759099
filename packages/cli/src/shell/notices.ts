type Printer = (text: string) => void

/**
 * Shows messages about background events, such as a node's death, as they happen. An interactive
 * shell installs its own printer, so that a message does not garble the line being typed.
 */
export class Notices {
  constructor(private print: Printer) {}

  report(text: string): void {
    this.print(text)
  }

  /** @returns a function that restores the earlier printer. */
  takeOver(print: Printer): () => void {
    const before = this.print
    this.print = print
    return () => {
      this.print = before
    }
  }
}
