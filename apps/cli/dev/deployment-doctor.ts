import { execFile } from 'node:child_process';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { doctorProgram } from './programs.js';

/**
 * Checks a deployment with the program that comes with the region, so both have the same checks.
 *
 * @param settingsFile without it, the environment has the settings
 */
export async function runDeploymentDoctor(settingsFile: string | undefined, output: Output): Promise<number> {
  const settings = settingsFile === undefined ? [] : [`--settings=${settingsFile}`];
  const args = [doctorProgram, ...settings, `--output=${output.form}`];
  const { error, report, errors } = await new Promise<{
    error: Error | null;
    report: string;
    errors: string;
  }>((resolve) => {
    execFile(process.execPath, args, (error, stdout, stderr) =>
      resolve({ error, report: stdout.trimEnd(), errors: stderr.trimEnd() }),
    );
  });
  if (report === '') throw new CommandFailed(exitCodes.failedCheck, errors || String(error));
  if (errors !== '') output.warn(errors);
  output.answer(output.form === 'json' ? parseJson(report) : undefined, () => output.hint(report));
  return error === null ? exitCodes.ok : exitCodes.failedCheck;
}
