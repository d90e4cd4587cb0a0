import { useSignal } from '@preact/signals';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { unchangedFieldsInBrowser } from '@atoll/client/admin';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { siblingsOf } from '@atoll/core/policies/registers.js';
import { valueAt } from '@atoll/core/policies/resolve-operation.js';
import { formatField, formatPlain } from '../format-value.js';
import { LongText } from '../text.js';
import type { EntityView } from './entity-view.js';
import { buildOperation, formsOf, needsNoBasis, startWith, type OperationForm } from './operation-forms.js';
import { useBasis, WriteDialog, type PlannedWrite } from './write-dialog.js';

interface ChangeDialogProps {
  readonly view: EntityView;
  readonly description: EntityTypeDescription;
}

interface ChangeableField {
  readonly name: string;
  readonly forms: readonly OperationForm[];
}

/** A button that opens a form for one change of an entity. */
export function ChangeDialog({ view, description }: ChangeDialogProps) {
  const fields = Object.entries(description.fields).flatMap(([name, { policy }]) => {
    const forms = formsOf(policy);
    return forms.length === 0 ? [] : [{ name, forms }];
  });
  const openings = useSignal(0);
  if (fields.length === 0) return null;
  return (
    <>
      <button type="button" onClick={() => (openings.value += 1)}>
        Change…
      </button>
      {openings.value > 0 && (
        <ChangeForm key={openings.value} view={view} description={description} fields={fields} />
      )}
    </>
  );
}

interface ChangeFormProps extends ChangeDialogProps {
  readonly fields: readonly ChangeableField[];
}

function ChangeForm({ view, description, fields }: ChangeFormProps) {
  const basis = useBasis(view);
  const fieldName = useSignal(fields[0]?.name ?? '');
  const formName = useSignal('');
  const key = useSignal('');
  /** What the user has entered. It stays when the region or the present value changes. */
  const entered = useSignal<{ readonly form: OperationForm; readonly text: string } | undefined>(undefined);
  const field = fields.find(({ name }) => name === fieldName.value) ?? fields[0];
  const chosen = field?.forms.find(({ name }) => name === formName.value) ?? field?.forms[0];
  if (field === undefined || chosen === undefined) return null;
  const { value = null, version = '-' } = basis.entities.value.get(basis.region.value) ?? {};
  const whole = definitionOf(description.fields[field.name]?.policy);
  const definition = chosen.key === 'none' ? whole : (whole.entry ?? whole);
  const present = valueAt(value, chosen.key === 'none' ? [field.name] : [field.name, key.value]) ?? null;
  const hasSiblings = definition.kind === 'siblings' && siblingsOf(present).length > 1;
  const { form, text } = entered.value ?? startWith(chosen, hasSiblings ? null : present);

  const plan = async (data: FormData): Promise<PlannedWrite> => {
    const operation = buildOperation(field.name, form, { key: key.value, text: String(data.get('value')) });
    const isBased = !needsNoBasis(form);
    const unchanged = isBased && (await unchangedFieldsInBrowser(value, [field.name], description.fields));
    const body = { operations: [operation], ...(isBased && { observed: version }) };
    return {
      intention: JSON.stringify(operation),
      outdated: isBased
        ? `This attempt wrote nothing: ${field.name} has changed since you opened this form. Check it, and press Change again.`
        : undefined,
      send: (client, mutationId, note) =>
        client.change(
          view.entity,
          { ...body, note },
          { mutationId, ...(unchanged && { conditions: { unchanged } }) },
        ),
    };
  };
  const choose = (name: string, label: string): void => {
    fieldName.value = name;
    formName.value = label;
    entered.value = undefined;
  };

  return (
    <WriteDialog view={view} basis={basis} action="Change" plan={plan}>
      <label>
        Field
        <select value={field.name} onChange={({ currentTarget }) => choose(currentTarget.value, '')}>
          {fields.map(({ name }) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      <label>
        Change
        <select value={form.name} onChange={({ currentTarget }) => choose(field.name, currentTarget.value)}>
          {field.forms.map(({ name }) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      {form.key !== 'none' && (
        <label>
          Key
          <input
            type="text"
            required
            value={key.value}
            onInput={({ currentTarget }) => (key.value = currentTarget.value)}
          />
        </label>
      )}
      {!needsNoBasis(form) && (
        <div class="present">
          Now <LongText text={formatField(definition, present)} isValue={typeof present === 'string'} />
        </div>
      )}
      {form.argument !== undefined && (
        <Argument
          key={`${field.name} ${form.op}`}
          form={form}
          text={entered.value === undefined ? text : undefined}
          onInput={(typed) => (entered.value = { form, text: typed })}
        />
      )}
    </WriteDialog>
  );
}

interface ArgumentProps {
  readonly form: OperationForm;
  /** `undefined`: the input keeps what the user has typed, such as an incomplete number. */
  readonly text: string | undefined;
  readonly onInput: (text: string) => void;
}

function Argument({ form: { input }, text, onInput }: ArgumentProps) {
  const common = {
    name: 'value',
    ref(element: HTMLInputElement | HTMLSelectElement | null): void {
      if (element && text !== undefined && (text !== '' || typeof input === 'string')) element.value = text;
    },
    onInput: ({ currentTarget }: { readonly currentTarget: { readonly value: string } }) =>
      onInput(currentTarget.value),
  };
  return (
    <label>
      {input === 'json' ? 'Value, as JSON' : 'Value'}
      {input === 'number' ? (
        <input {...common} type="number" step="any" required />
      ) : typeof input === 'string' ? (
        <input {...common} type="text" />
      ) : (
        <select {...common} required>
          {input.map((one) => (
            <option key={one} value={one}>
              {formatPlain(one)}
            </option>
          ))}
        </select>
      )}
    </label>
  );
}
