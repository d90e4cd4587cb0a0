import { randomBytes } from 'node:crypto';
import { Option, type Command } from 'commander';
import { usage } from '../terminal/exit.js';
import { addEndpointOptions, readEndpoints, type EndpointFlags } from '../commands/endpoints.js';
import { readCount, type Invocation } from '../commands/invocation.js';

interface ConsoleFlags extends EndpointFlags {
  readonly port: number;
}

const portDefault = 7399;

/** `atoll console`: the web console for deployed regions, on the machine of the user who runs it. */
export function addConsoleCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli
      .command('console')
      .description(
        'serve the web console, which shows regions, entities and conflicts; needs the role observe, or admin to change something',
      ),
    { withRegion: false },
  )
    .addOption(new Option('--port <port>', 'port of the console').default(portDefault).argParser(readCount))
    .action((flags: ConsoleFlags) =>
      invocation.run(async (output) => {
        const { serveConsole } = await import('./console-server.js');
        const regions = await readEndpoints(flags);
        const hasToken = regions.some(({ token }) => token !== undefined);
        const key = hasToken ? randomBytes(16).toString('base64url') : undefined;
        const server = await serveConsole({ port: flags.port, regions, key, cliName: output.cliName }).catch(
          (error: NodeJS.ErrnoException) => {
            if (error.code !== 'EADDRINUSE') throw error;
            throw usage(`port ${flags.port} is used by another program: choose another --port`);
          },
        );
        const url = key === undefined ? server.url : `${server.url}/?key=${key}`;
        output.answer({ url }, () => output.say(`${url}\n\nIt runs until Ctrl-C.`));
        // A signal ends this process.
        return new Promise<number>(() => undefined);
      }),
    );
}
