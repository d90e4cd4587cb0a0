/** `atoll` in the image of a region. `scripts/build-image-cli.mjs` bundles it. */
import { existsSync } from 'node:fs';
import { runCli } from '../run-cli.js';
import { useRegionSettings } from './use-region-settings.js';

/** The path at which the chart and docs/operating/deployment.md mount the settings. */
const mountedSettings = '/etc/atoll/settings.yaml';

if (existsSync(mountedSettings)) process.env['ATOLL_SETTINGS'] ||= mountedSettings;
await useRegionSettings(process.env);
await runCli({
  name: 'atoll',
  addCommands(cli, invocation) {
    // Without `--settings` it checks the region of this container, not the development tools.
    cli.commands
      .find((command) => command.name() === 'doctor')
      ?.action(({ settings }: { readonly settings?: string }) =>
        invocation.run(async (output) => {
          const { runDeploymentDoctor } = await import('../dev/deployment-doctor.js');
          return runDeploymentDoctor(settings, output);
        }),
      );
  },
});
