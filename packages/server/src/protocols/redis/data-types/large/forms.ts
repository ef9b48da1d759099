import { DataType } from '@cassiopeia/protocol'
import type { CollectionForm } from '../../../../services/keys/collection-form'
import { MEMBER_FORM } from './member-pages'

/** The forms by `DataType`. */
const FORMS: Readonly<Record<number, CollectionForm>> = {
  [DataType.hash]: MEMBER_FORM,
  [DataType.set]: MEMBER_FORM,
}

export function formOf(type: number): CollectionForm | undefined {
  return FORMS[type]
}
