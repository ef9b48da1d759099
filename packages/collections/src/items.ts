import { type DataType, ReplyError, StoredItems } from '@cassiopeia/protocol'

export { DataType, itemsFault as fault } from '@cassiopeia/protocol'

/** The items of a small collection. The constructor checks the collection's type. */
export class Items extends StoredItems {
  /**
   * @throws ReplyError if the value has another type.
   * @throws RangeError if the bytes are not a valid value.
   */
  constructor(type: DataType, present: Buffer | undefined) {
    super(type, present)
    if (this.type !== type) throw wrongType()
  }
}

export function wrongType(): ReplyError {
  return new ReplyError('WRONGTYPE Operation against a key holding the wrong kind of value')
}
