import { FeatureLevel, featureLevelOf } from '@cassiopeia/protocol'
import type { ManifestState } from '../manifest/format'
import type { StoreSettings } from '../options'
import type { TableSettings } from '../table/table-info'

/** Whether new tables get format 2. Pass only a manifest state that is already on disk. */
export function writesFormat2(state: ManifestState): boolean {
  return featureLevelOf(state) >= FeatureLevel.tableFormat2
}

/** The table settings that are common to all jobs that start now. */
export function tableFormatOf(
  { blockBytes, filterBitsPerKey, beginnings }: StoreSettings,
  state: ManifestState,
): Omit<TableSettings, 'compression' | 'tableBytes'> {
  const common = { blockBytes, filterBitsPerKey }
  return writesFormat2(state) ? { ...common, format: 2, beginnings } : common
}
