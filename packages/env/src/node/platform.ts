export const IS_WINDOWS: boolean = process.platform === 'win32'

/** Architectures with 32-bit addresses, as Node.js names them. All others have 64 bits. */
const NARROW: readonly string[] = ['arm', 'ia32', 'mips', 'mipsel']

export function addressBits(): 32 | 64 {
  return NARROW.includes(process.arch) ? 32 : 64
}
