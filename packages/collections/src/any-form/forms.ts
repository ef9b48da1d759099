import { DataType } from '@cassiopeia/protocol'
import type { CollectionForm } from '../large/collection-form'
import { LIST_FORM } from '../large/list-form'
import { MEMBER_FORM } from '../large/member-pages'
import { SORTED_SET_FORM } from '../large/sorted-set/form'
import { STREAM_FORM } from '../large/stream-form'

const FORMS: Readonly<Record<number, CollectionForm>> = {
  [DataType.list]: LIST_FORM,
  [DataType.hash]: MEMBER_FORM,
  [DataType.set]: MEMBER_FORM,
  [DataType.sortedSet]: SORTED_SET_FORM,
  [DataType.stream]: STREAM_FORM,
}

export function formOf(type: number): CollectionForm | undefined {
  return FORMS[type]
}
