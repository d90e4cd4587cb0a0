import { buildCli } from '@atoll/cli/cli.js';

/** Runs the CLI in this process. @param urls by region */
export async function runAtoll(urls: Readonly<Record<string, string>>, args: readonly string[]) {
  const result = { code: -1, out: '', err: '' };
  const cli = buildCli({
    streams: { out: (line) => void (result.out += line), err: (line) => void (result.err += line) },
    signalExitCode: () => undefined,
    onExit: (code) => (result.code = code),
  });
  const endpoints = Object.entries(urls).flatMap(([region, url]) => ['--endpoint', `${region}=${url}`]);
  await cli.parseAsync([...args, ...endpoints], { from: 'user' });
  return result;
}
