import { execFile } from 'node:child_process';
import { dirname, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { findOrInstall, sayOnStandardError } from '@atoll/devstack/programs/provide-programs.js';
import { repositoryRoot } from '../paths.js';
import { requiredProgram } from '../required-program.js';
import { startKubernetesApi, type Manifest } from './kubernetes-api.js';

const chart = resolve(repositoryRoot, process.env.ATOLL_CHART ?? 'deploy/helm');
const namespace = '/api/v1/namespaces/us';
const deployment = '/apis/apps/v1/namespaces/us/deployments/atoll';

it('Helm installs, upgrades and rolls back the chart in a namespace with restricted pod security', async (context) => {
  // Not with the other programs of the tests: the download is large, and `npm test` does not need it.
  await findOrInstall(['helm', 'etcd', 'kubernetes'], sayOnStandardError);
  const program = await requiredProgram(context, 'helm');
  const { kubeconfig, call } = await startKubernetesApi(context);
  async function helm(...args: readonly string[]): Promise<string> {
    // No other variable may lead Helm to a real cluster. It keeps its caches in HOME.
    const env = { KUBECONFIG: kubeconfig, HELM_NAMESPACE: 'us', HOME: dirname(kubeconfig) };
    const { stdout, stderr } = await promisify(execFile)(program, args, { env });
    // The server only warns about a Deployment whose pods it would reject, and about deprecated fields.
    expect(stderr).not.toMatch(/warning/i);
    return stdout;
  }
  const upgrade = (...values: readonly string[]) =>
    helm('upgrade', '--install', 'atoll', chart, '--reuse-values', '--set', values.join());
  const admit = ({ metadata, spec }: Manifest) =>
    call('POST', `${namespace}/pods?dryRun=All&fieldValidation=Strict`, {
      metadata: { ...metadata, name: 'pod' },
      spec,
    });

  const labels = {
    'pod-security.kubernetes.io/enforce': 'restricted',
    'pod-security.kubernetes.io/warn': 'restricted',
  };
  await call('POST', '/api/v1/namespaces', { metadata: { name: 'us', labels } });
  await call('POST', `${namespace}/serviceaccounts`, { metadata: { name: 'default' } });

  await upgrade('image=localhost/atoll-region:1', 'settings=region: us', 'schema=first');
  const { template: first } = (await call('GET', deployment)).spec;
  await admit(first);
  await admit(parse(await helm('get', 'hooks', 'atoll')));
  const unrestricted = { spec: { ...first.spec, securityContext: {} } };
  await expect(admit(unrestricted)).rejects.toThrow('violates PodSecurity "restricted');

  await upgrade(
    'image=localhost/atoll-region:2',
    'schema=second',
    'replicas=0',
    'services.admin.type=LoadBalancer',
    'services.admin.loadBalancerSourceRanges={10.0.0.0/8}',
  );
  const { template: second, replicas } = (await call('GET', deployment)).spec;
  await admit(second);
  expect([second.spec.containers[0].image, replicas]).toEqual(['localhost/atoll-region:2', 0]);
  expect(second.metadata.annotations).not.toEqual(first.metadata.annotations);
  expect((await call('GET', `${namespace}/configmaps/atoll`)).binaryData).toEqual({
    'atoll.config.js': btoa('second'),
  });
  expect((await call('GET', `${namespace}/services/atoll-admin`)).spec.type).toBe('LoadBalancer');

  await helm('rollback', 'atoll');
  expect((await call('GET', deployment)).spec).toMatchObject({ template: first, replicas: 2 });
  expect((await call('GET', `${namespace}/services/atoll-admin`)).spec.type).toBe('ClusterIP');
});
