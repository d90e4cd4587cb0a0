import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { go, Link } from '../navigation.js';
import { keepLinks } from '../open-changes.js';
import { Diagram } from './diagram.js';
import { formatDelay, LinkLine } from './link-line.js';
import { PlaySession } from './play-session.js';
import { RegionCard } from './region-card.js';
import { nameOf, namesOf } from './region-names.js';
import { partlyCut, type Situation, type StoryState } from './situation.js';
import { OwnChoiceForm } from './own-choice-form.js';
import { defaultChoice, ownEntity, ownPath, ownTypes, type OwnChoice } from './own-entity.js';
import { firstSituation, situationsFor } from './situations.js';

/** Regions that take part. More cards would not fit on one screen. */
const regionsMax = 3;

interface PlayScreenProps {
  readonly types: readonly EntityTypeDescription[];
  readonly regions: readonly string[];
  /** Path of a situation; empty for the one that a newcomer sees first. */
  readonly path: string;
}

/** Real regions that are partitioned from each other, go on alone, and agree afterwards. */
export function PlayScreen({ types, regions, path }: PlayScreenProps) {
  const situations = situationsFor(types);
  const own = ownTypes(types);
  const named = (name: string) => situations.find((one) => one.path === name);
  const told = named(path) ?? named(firstSituation) ?? situations[0];
  const ownType =
    own.find(({ name }) => path === ownPath + name) ?? (told === undefined ? own[0] : undefined);
  /** The visitor's choices by type. */
  const [choices, setChoices] = useState<ReadonlyMap<string, OwnChoice>>(new Map());
  const choice = ownType && (choices.get(ownType.name) ?? defaultChoice(ownType));
  const storyKey = JSON.stringify([ownType?.name ?? told?.path, choice]);
  const situation = useMemo(() => (ownType === undefined ? told : ownEntity(ownType, choice)), [storyKey]);
  // Without a story, no other connection reports a changed schema.
  useEffect(() => (situation === undefined ? keepLinks() : undefined), [situation]);
  if (situation === undefined || regions.length < 2) {
    return (
      <main class="narrow">
        <h1>Play</h1>
        <p class="lead">
          {regions.length < 2
            ? 'Play shows regions that cannot reach each other. Start at least two: --regions us,eu'
            : 'Play needs an entity type with a field that a user can change, such as a counter.'}
        </p>
      </main>
    );
  }
  return (
    <div class="with-list">
      <SituationList situations={situations} chosen={situation} own={own.map(({ name }) => name)}>
        {ownType !== undefined && choice !== undefined && (
          <OwnChoiceForm
            type={ownType}
            regions={regions.slice(0, regionsMax)}
            choice={choice}
            onChoose={(chosen) => setChoices(new Map(choices).set(ownType.name, chosen))}
          />
        )}
      </SituationList>
      <Story
        key={storyKey}
        situation={situation}
        next={situations[(situations.indexOf(situation) + 1) % situations.length]}
        regions={regions.slice(0, regionsMax)}
      />
    </div>
  );
}

interface SituationListProps {
  readonly situations: readonly Situation[];
  readonly chosen: Situation;
  /** Types for an entity of the visitor. */
  readonly own: readonly string[];
  readonly children: ComponentChildren;
}

function SituationList({ situations, chosen, own, children }: SituationListProps) {
  const isOwn = chosen.path.startsWith(ownPath);
  return (
    <nav aria-label="Situations" class="situations">
      <h2>Situations</h2>
      <select
        aria-label="Situation"
        value={chosen.path}
        onChange={({ currentTarget }) => go(`/play/${currentTarget.value}`)}
      >
        {situations.map(({ path, title }) => (
          <option key={path} value={path}>
            {title}
          </option>
        ))}
        {own.map((type) => (
          <option key={type} value={ownPath + type}>
            Your own entity: {type}
          </option>
        ))}
      </select>
      <ul>
        {situations.map((one) => (
          <li key={one.path}>
            <Link href={`/play/${one.path}`} isCurrent={one === chosen}>
              {one.title}
              <small>{one.question}</small>
            </Link>
          </li>
        ))}
        {own[0] !== undefined && (
          <li class="own">
            <Link href={`/play/${ownPath}${own[0]}`} isCurrent={isOwn}>
              Your own entity
              <small>Any declared type</small>
            </Link>
            {isOwn && (
              <label>
                Type{' '}
                <select
                  value={chosen.path.slice(ownPath.length)}
                  onChange={({ currentTarget }) => go(`/play/${ownPath}${currentTarget.value}`)}
                >
                  {own.map((type) => (
                    <option key={type}>{type}</option>
                  ))}
                </select>
              </label>
            )}
          </li>
        )}
      </ul>
      {children}
    </nav>
  );
}

interface StoryProps {
  readonly situation: Situation;
  /** `undefined` if there is no other one. */
  readonly next: Situation | undefined;
  readonly regions: readonly string[];
}

function Story({ situation, next, regions }: StoryProps) {
  const [session, setSession] = useState(() => new PlaySession(situation, regions));
  const renew = (): PlaySession => {
    const renewed = new PlaySession(situation, regions);
    setSession(renewed);
    return renewed;
  };
  useEffect(() => () => session.close(), [session]);
  const { links, inUse } = session.links.value;
  const isInUse = inUse !== null;
  // The tour cuts the links and changes their delays. Afterwards, the situation begins anew.
  const wasInUse = useRef(false);
  useEffect(() => {
    if (wasInUse.current && !isInUse) renew();
    wasInUse.current = isInUse;
  }, [isInUse]);
  const [first = '', , third = ''] = regions;
  const alone = session.alone.value;
  const state: StoryState = {
    phase: session.phase.value,
    names: namesOf(regions),
    alone: alone.map((region) => nameOf(region, regions)),
    connected: regions.filter((region) => !alone.includes(region)).map((region) => nameOf(region, regions)),
    differ: !session.areEqual.value,
    isAsTold: session.isAsTold.value,
    rows: session.rowsOf(first),
    waySeconds: session.waySeconds.value,
  };
  const linkOf = (one: string, other: string) =>
    links.find(({ between }) => between.includes(one) && between.includes(other));
  const around = regions.length === 3 ? linkOf(first, third) : undefined;
  const silent = session.silent.value;
  const isIdle = session.isIdle.value;
  const isPartlyCut = state.phase === 'apart' && situation.cuts === 'all' && state.connected.length > 0;
  const sentence = isIdle
    ? `Play creates a new ${situation.types.join(' and ')} in these regions, and tells the story. With Start, you make the changes yourself.`
    : isPartlyCut
      ? partlyCut
      : situation.sentence(state);
  return (
    <main>
      <header class="title">
        <div>
          <h1>{situation.title}</h1>
          <p class="lead" role="status">
            {isInUse
              ? `${inUse} It takes a minute or two. Then you can play here.`
              : silent.length > 0
                ? `No answer from: ${silent.join(', ')}. Play continues when all regions answer.`
                : sentence}
          </p>
          {session.problem.value !== undefined && <p role="alert">{session.problem.value}</p>}
        </div>
        <div class="buttons">
          <MainButton session={session} next={next} state={state} />
          <button type="button" disabled={isInUse} onClick={() => void renew().start()}>
            {isIdle ? 'Start' : 'Start again'}
          </button>
        </div>
      </header>
      <div class={`regions of-${regions.length}`}>
        {regions.map((region, index) => {
          const link = linkOf(regions[index - 1] ?? '', region);
          return (
            <>
              {link !== undefined && <LinkLine key={`link ${region}`} session={session} link={link} />}
              <RegionCard key={region} session={session} region={region} index={index} />
            </>
          );
        })}
        {around !== undefined && (
          <div class="around">
            <LinkLine session={session} link={around} />
          </div>
        )}
      </div>
      <Diagram session={session} />
      <Speed session={session} />
      {!isIdle && (
        <p class="note">
          Why does it have this value?{' '}
          {session.entities.map(({ type, id }) => (
            <Link key={type} href={`/entities/${type}/${id}`}>
              {`${type}/${id}`}{' '}
            </Link>
          ))}
        </p>
      )}
    </main>
  );
}

interface MainButtonProps {
  readonly session: PlaySession;
  readonly next: Situation | undefined;
  readonly state: StoryState;
}

/** The next step. It is always in the same place, and keeps the focus. */
function MainButton({ session, next, state }: MainButtonProps) {
  const { situation, regions } = session;
  const decision = state.phase === 'equal' ? situation.decision?.(state.rows) : undefined;
  const steps: Readonly<Record<StoryState['phase'], readonly [string, (() => void)?]>> = {
    starting: ['Play'],
    ready: ['Play', () => void session.play()],
    apart: ['Connect all', () => void session.connect()],
    travelling: ['Connect all'],
    equal:
      decision === undefined
        ? next === undefined
          ? ['Connect all']
          : [`Next: ${next.title}`, () => go(`/play/${next.path}`)]
        : [decision.name, () => void session.decide(regions[0] ?? '', decision)],
  };
  const phase = session.isIdle.value && session.links.value.inUse === null ? 'ready' : state.phase;
  const [name, offered] = steps[phase];
  // A run without a region could not end. Links can always be connected.
  const step = phase === 'ready' && session.silent.value.length > 0 ? undefined : offered;
  return (
    <button type="button" class="main" aria-disabled={step === undefined} onClick={step}>
      {name}
    </button>
  );
}

function Speed({ session }: { readonly session: PlaySession }) {
  const { links, isSlow } = session.links.value;
  if (session.situation.needsRealSpeed === true) {
    return (
      <p class="note">
        {session.regions.length} local regions, with the simulated delay of distant data centres.
      </p>
    );
  }
  const delays = links.map(({ delayMillis }) => delayMillis);
  return (
    <p class="note">
      {isSlow
        ? `${session.regions.length} local regions. Their links are slowed to ${formatDelay(Math.max(...delays, 0))}, so that you can follow. `
        : `${session.regions.length} local regions, with the simulated delay of distant data centres. `}
      <button type="button" class="as-link" onClick={() => void session.setSlow(!isSlow)}>
        {isSlow ? 'Real speed' : 'Slower'}
      </button>
    </p>
  );
}
