import type { InjectedClient } from './inject-atoll.js';

/**
 * The service has named no deployment, or one that `AtollModule` does not have. Nothing was sent. A request
 * gets the status 500.
 */
export class UnknownDeployment extends Error {
  override readonly name = 'UnknownDeployment';

  constructor(given: unknown, names: readonly string[]) {
    // The name can come from a request. Another value can be a whole user, with personal data.
    const got = typeof given === 'string' ? JSON.stringify(given.slice(0, 64)) : typeof given;
    super(
      names.length === 0
        ? `AtollModule has no option deployments, so leave out the name of the deployment; got ${got}`
        : `expected the name of a deployment (${names.join(', ')}), got ${got}; there is no default`,
    );
  }
}

/** The clients of `AtollModule`, by deployment. See docs/guides/data-residency.md. */
export class AtollDeployments {
  /** The keys of the option `deployments`. Empty without that option. */
  readonly names: readonly string[];

  /** @param clients without the option `deployments`, the only key is `undefined` */
  constructor(private readonly clients: ReadonlyMap<string | undefined, InjectedClient>) {
    this.names = [...clients.keys()].filter((name) => name !== undefined);
  }

  /**
   * `S` is the type of the deployment's schema.
   *
   * @throws UnknownDeployment
   */
  client<S = unknown>(name: string | undefined): InjectedClient<S> {
    const client = this.clients.get(name);
    if (client === undefined) throw new UnknownDeployment(name, this.names);
    return client as InjectedClient<S>;
  }

  /** The module calls it when the application stops. */
  close(): void {
    for (const client of this.clients.values()) client.close();
  }
}
