import { useSignal } from '@preact/signals';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { RequestRejected } from '@atoll/client/admin';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { formatField } from '../format-value.js';
import { LongText } from '../text.js';
import type { EntityView } from './entity-view.js';
import { useBasis, WriteDialog, type PlannedWrite } from './write-dialog.js';

interface DeleteDialogProps {
  readonly view: EntityView;
  readonly description: EntityTypeDescription;
}

/** A button that opens a form, which deletes the entity as the form shows it. */
export function DeleteDialog({ view, description }: DeleteDialogProps) {
  const openings = useSignal(0);
  return (
    <>
      <button type="button" onClick={() => (openings.value += 1)}>
        Delete…
      </button>
      {openings.value > 0 && <DeleteForm key={openings.value} view={view} description={description} />}
    </>
  );
}

function DeleteForm({ view, description }: DeleteDialogProps) {
  const basis = useBasis(view);
  const { value = null, version = '-' } = basis.entities.value.get(basis.region.value) ?? {};
  const fields = Object.entries(value ?? {}).map(
    ([name, one]) => `${name} ${formatField(definitionOf(description.fields[name]?.policy), one)}`,
  );
  const plan = (): PlannedWrite => ({
    intention: 'delete',
    outdated:
      'This attempt deleted nothing: the entity has changed since you opened this form. Check it again.',
    // Only a batch can give a delete a note.
    async send(client, mutationId, note) {
      const change = { ...view.entity, kind: 'delete', ifMatch: version, mutationId, note } as const;
      const [outcome] = (await client.batch([change])).outcomes;
      if (outcome?.ok === false) throw new RequestRejected(outcome.error);
    },
  });
  return (
    <WriteDialog view={view} basis={basis} action="Delete" plan={plan}>
      <div class="present">
        Now <LongText text={value === null ? 'It does not exist here.' : fields.join('; ')} />
      </div>
      <p class="note">This region sends the delete to all others. The history stays.</p>
    </WriteDialog>
  );
}
