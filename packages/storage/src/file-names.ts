/** The names of a store's numbered files: 16 digits, and an extension for each kind. Pure. */

const DIGITS = 16
const NAME = /^(\d{16})\.(\w+)$/

export function segmentName(number: number): string {
  return nameOf(number, 'log')
}

export function segmentNumberOf(name: string): number | undefined {
  return numberOf(name, 'log')
}

export function tableName(number: number): string {
  return nameOf(number, 'table')
}

export function tableNumberOf(name: string): number | undefined {
  return numberOf(name, 'table')
}

export function valueFileName(number: number): string {
  return nameOf(number, 'values')
}

export function valueFileNumberOf(name: string): number | undefined {
  return numberOf(name, 'values')
}

function nameOf(number: number, ending: string): string {
  return `${String(number).padStart(DIGITS, '0')}.${ending}`
}

function numberOf(name: string, ending: string): number | undefined {
  const match = NAME.exec(name)
  return match?.[2] === ending ? Number(match[1]) : undefined
}
