// The paths in a configuration are relative to its file, so this folder needs one.
export { default } from '../../../oxlint.config.ts';
