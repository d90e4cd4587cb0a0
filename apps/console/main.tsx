import { useSignal } from '@preact/signals';
import { render } from 'preact';
import { useEffect, useMemo } from 'preact/hooks';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import type { ConsoleInfo } from '@atoll/cli/console/console-api.js';
import { readInfo } from './cli-requests.js';
import { ConflictCounts } from './conflicts/conflict-counts.js';
import { ConflictsScreen } from './conflicts/conflicts-screen.js';
import { guardDoubleClicks } from './double-clicks.js';
import { EntitiesScreen } from './entities/entities-screen.js';
import { formatCount, formatError } from './format.js';
import { showsJson } from './format-value.js';
import { hint, terminal } from './hints.js';
import { KeysDialog } from './keys-dialog.js';
import { Link, path, segmentsOf } from './navigation.js';
import { keepLinks, typesRevision } from './open-changes.js';
import { PlayScreen } from './play/play-screen.js';
import { isTourSchema } from './play/situations.js';
import { readAnywhere, retryMillis } from './region-reads.js';
import { RegionsScreen } from './regions/regions-screen.js';
import { copyExactly } from './text.js';

interface Known extends ConsoleInfo {
  readonly types: readonly EntityTypeDescription[];
  /** The role of the access token. */
  readonly role: string;
  readonly deployment: string;
  readonly inMemory: boolean;
}

async function readKnown(): Promise<Known> {
  const info = await readInfo();
  terminal.value = info.terminal;
  const [{ types }, { role, deployment }] = await Promise.all([
    readAnywhere(info.regions, (client, signal) => client.request('GET /v1/types', {}, { signal })),
    readAnywhere(info.regions, (client, signal) => client.request('GET /v1/caller', {}, { signal })),
  ]);
  // The note about it is above the screens, and would move them if it came later.
  const inMemory = canObserve(role) && (await isInMemory(info.regions));
  return { ...info, types, role, deployment, inMemory };
}

function isInMemory(regions: readonly string[]): Promise<boolean> {
  return readAnywhere(regions, (client, signal) =>
    client.request('GET /v1/admin/topology', {}, { signal }),
  ).then(
    ({ inMemory }) => inMemory,
    // The screens report regions that do not respond.
    () => false,
  );
}

function firstScreen(known: Known | undefined): string {
  if (known?.isDevelopment !== true) return 'regions';
  return isTourSchema(known.types) ? 'play' : 'entities';
}

const canObserve = (role: string): boolean => role === 'observe' || role === 'admin';

function InMemoryNote() {
  return (
    <p class="in-memory">
      The data is in memory, and is lost when <code>{hint('atoll dev')}</code> stops. <code>--servers</code>{' '}
      starts Postgres and Kafka.
    </p>
  );
}

function Console() {
  const known = useSignal<Known | undefined>(undefined);
  const problem = useSignal<string | undefined>(undefined);
  const failures = useSignal(0);
  useEffect(() => {
    readKnown().then(
      (found) => {
        // The screens keep their state while `regions` is the same object.
        known.value = { ...(known.value ?? found), types: found.types };
        problem.value = undefined;
      },
      (error: unknown) => {
        problem.value = formatError(error);
        setTimeout(() => (failures.value += 1), retryMillis);
      },
    );
  }, [typesRevision.value, failures.value]);
  const regions = known.value?.regions;
  const counts = useMemo(() => regions && new ConflictCounts(regions), [regions]);
  useEffect(() => () => counts?.close(), [counts]);
  const isDevelopment = known.value?.isDevelopment === true;
  const deployment = isDevelopment ? undefined : known.value?.deployment;
  const [, named = '', part = '', id = ''] = segmentsOf(path.value);
  // Play writes examples to the regions. Deployed regions must not have it, whatever the address says.
  const screens = ['entities', 'regions', 'conflicts', ...(isDevelopment ? ['play'] : [])];
  const screen = screens.includes(named) ? named : firstScreen(known.value);
  useEffect(() => {
    const parts = [`${screen.charAt(0).toUpperCase()}${screen.slice(1)}`, deployment, 'Atoll'];
    document.title = parts.filter((one) => one !== undefined).join(' – ');
  }, [screen, deployment]);
  const followsChanges = screen === 'play' || (screen === 'entities' && id !== '');
  useEffect(
    () => (isDevelopment && !followsChanges ? keepLinks() : undefined),
    [isDevelopment, followsChanges],
  );
  return (
    <>
      <header class="top">
        <strong>Atoll</strong>
        <nav aria-label="Screens">
          {isDevelopment && (
            <Link href="/play" isCurrent={screen === 'play'}>
              Play
            </Link>
          )}
          <Link href="/regions" isCurrent={screen === 'regions'}>
            Regions
          </Link>
          <Link href="/entities" isCurrent={screen === 'entities'}>
            Entities
          </Link>
          <Link href="/conflicts" isCurrent={screen === 'conflicts'}>
            Conflicts
            {counts !== undefined && counts.forUsers.value > 0 && (
              <small> {formatCount(counts.forUsers.value)}</small>
            )}
          </Link>
        </nav>
        <span>
          {isDevelopment && 'Development stack on this machine'}
          {deployment !== undefined && (
            <>
              Deployment <b>{deployment}</b>
            </>
          )}
        </span>
        <label>
          <input
            type="checkbox"
            checked={showsJson.value}
            onChange={({ currentTarget }) => (showsJson.value = currentTarget.checked)}
          />{' '}
          Exact JSON
        </label>
        <KeysDialog />
        {known.value?.inMemory === true && <InMemoryNote />}
      </header>
      {problem.value !== undefined && (
        <main class="narrow">
          <h1>The console cannot read the regions</h1>
          <p role="alert">{problem.value}</p>
          <p class="note">
            It keeps trying. It takes their addresses from ATOLL_ENDPOINTS, and its token from ATOLL_TOKEN.
          </p>
        </main>
      )}
      {known.value !== undefined && counts !== undefined && (
        <Screen {...known.value} counts={counts} screen={screen} part={part} id={id} />
      )}
    </>
  );
}

interface ScreenProps extends Known {
  readonly counts: ConflictCounts;
  readonly screen: string;
  /** The second and the third part of the path. */
  readonly part: string;
  readonly id: string;
}

function Screen({
  types,
  role,
  isDevelopment,
  regions,
  processes,
  pid,
  counts,
  screen,
  part,
  id,
}: ScreenProps) {
  // The role does not say which types the token may write. So a type that it may only read has write buttons
  // too.
  const canWrite = role === 'write' || role === 'admin';
  if (screen === 'conflicts')
    return (
      <ConflictsScreen
        types={types}
        regions={regions}
        counts={counts}
        canWrite={canWrite}
        part={part}
        hasPlay={isDevelopment && isTourSchema(types)}
        field={id}
      />
    );
  if (screen === 'regions' && !canObserve(role)) return <NeedsRole name={role} />;
  if (screen === 'regions')
    return (
      <RegionsScreen
        types={types}
        regions={regions}
        processes={processes}
        pid={pid}
        canOperate={role === 'admin'}
      />
    );
  if (screen === 'entities')
    return <EntitiesScreen types={types} regions={regions} id={id} canWrite={canWrite} type={part} />;
  return <PlayScreen key={JSON.stringify(types)} types={types} regions={regions} path={part} />;
}

/** Instead of a screen that the access token may not read. */
function NeedsRole({ name }: { readonly name: string }) {
  return (
    <main class="narrow">
      <h1>Regions</h1>
      <p class="lead">
        This screen needs a token with the role observe or admin, and this token has the role {name}. Start
        the console with another ATOLL_TOKEN. Entities and Conflicts work with this token.
      </p>
    </main>
  );
}

guardDoubleClicks();
copyExactly();
render(<Console />, document.body);
