import type { EntityTypeDescription } from '@atoll/api/types.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { readNames } from '../../commands/invocation.js';
import { usage } from '../../terminal/exit.js';

const fold = (name: string): string => name.trim().toLowerCase();

/**
 * Matches the columns or keys of the input with the id, the fields, and the names in `--ignore`. Letter case
 * and surrounding spaces do not count, unless they tell two fields apart.
 */
export class ColumnNames {
  private readonly targets: ReadonlyMap<string, readonly string[]>;
  /** Each argument of `--ignore`: one name if the input has that name, and otherwise a list. */
  private readonly given: readonly { readonly whole: string; readonly parts: readonly string[] }[];
  /** The names of `given` that the input has. */
  private readonly seen = new Set<string>();
  /** Those that it has in the same letter case. They then match no other spelling. */
  private readonly seenExactly = new Set<string>();

  constructor(
    private readonly type: EntityTypeDescription,
    ignored: readonly string[] = [],
  ) {
    this.targets = Map.groupBy(new Set(['id', ...Object.keys(type.fields)]), fold);
    this.given = ignored.map((whole) => ({ whole, parts: readNames(whole) }));
  }

  /** `id` or the fields that the name can mean. */
  targetsOf(name: string): readonly string[] {
    const targets = this.targets.get(fold(name)) ?? [];
    return targets.length > 1 && targets.includes(name.trim()) ? [name.trim()] : targets;
  }

  isId(name: string): boolean {
    return this.targetsOf(name).includes('id');
  }

  /** Notes that the input has a name. */
  note(name: string): void {
    for (const one of this.given.flatMap(({ whole, parts }) => [whole, ...parts])) {
      if (this.isSame(one, name)) this.seen.add(one);
      if (one === name) this.seenExactly.add(one);
    }
  }

  isIgnored(name: string): boolean {
    return (
      this.given.length > 0 &&
      this.ignored.some((one) => (this.seenExactly.has(one) ? one === name : this.isSame(one, name)))
    );
  }

  /**
   * A name in `--ignore` that is no field, and that the input has not shown so far. It may be mistyped, and
   * the import would then write the field that was meant.
   */
  private get unseen(): string | undefined {
    return this.ignored.find((name) => !this.seen.has(name) && !Object.hasOwn(this.type.fields, name));
  }

  /** @throws CommandFailed if a name is `unseen` */
  requireAllSeen(): void {
    const { unseen } = this;
    if (unseen !== undefined)
      throw usage(
        `--ignore names ${excerpt(unseen)}, which is neither a field nor in the input; correct or remove it`,
      );
  }

  /** Says why a name without exactly one target cannot be imported. */
  describeUnknown(name: string): string {
    const targets = this.targetsOf(name);
    return targets.length === 0
      ? `${this.type.name} has no field ${excerpt(name)}`
      : `${excerpt(name)} can mean ${targets.join(' or ')}, which differ only in their letter case`;
  }

  private get ignored(): readonly string[] {
    return this.given.flatMap(({ whole, parts }) => (this.seen.has(whole) ? [whole] : parts));
  }

  private isSame(one: string, other: string): boolean {
    return fold(one) === fold(other) && this.targetsOf(one).join() === this.targetsOf(other).join();
  }
}
