import type { CollectionForm } from '../../../../services/keys/collection-form'

/** The forms by `DataType`. */
const FORMS: Readonly<Record<number, CollectionForm>> = {}

export function formOf(type: number): CollectionForm | undefined {
  return FORMS[type]
}
