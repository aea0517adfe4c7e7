/** One field of a form, with its label, its hint and its errors. */

import { useId } from "preact/hooks";
import { type Field, splitList } from "./form";

interface Props {
  field: Field;
  errors: string[];
  onAnswer(value: string): void;
}

export function FieldView({ field, errors, onAnswer }: Props) {
  const id = useId();
  const { label, control, choices, value, hint } = field;
  const shared = {
    id,
    "aria-invalid": errors.length > 0,
    "aria-describedby": `${id}-remarks`,
  };
  const typed = {
    ...shared,
    value,
    required: field.isRequired,
    onInput: (event: { currentTarget: { value: string } }) => onAnswer(event.currentTarget.value),
  };
  const remarks = (
    <div id={`${id}-remarks`} class="field-remarks">
      {errors.map((error) => (
        <p class="field-error" role="alert">
          {error}
        </p>
      ))}
      {hint && <p class="soft">{hint}</p>}
    </div>
  );
  const classes = `field ${field.isNarrow ? "narrow" : ""} ${field.startsRow ? "starts-row" : ""}`;

  if (control === "checkbox") {
    return (
      <div class={classes}>
        <label class="review-choice">
          <input type="checkbox" {...shared} checked={!!value} onChange={() => onAnswer(value ? "" : "on")} />
          {label}
        </label>
        {remarks}
      </div>
    );
  }
  if (control === "checkboxes") {
    // The value keeps the order in which the user has checked the boxes.
    const checked = splitList(value);
    const toggle = (name: string) =>
      checked.includes(name) ? checked.filter((other) => other !== name) : [...checked, name];
    return (
      <fieldset class={classes} aria-describedby={shared["aria-describedby"]}>
        <legend>{label}</legend>
        <div class="field-choices">
          {choices.map((choice) => (
            <label key={choice.value} class="review-choice">
              <input
                type="checkbox"
                checked={checked.includes(choice.value)}
                onChange={() => onAnswer(toggle(choice.value).join(", "))}
              />
              {choice.label}
            </label>
          ))}
        </div>
        {remarks}
      </fieldset>
    );
  }
  const options = choices.map((choice) => (
    <option key={choice.value} value={choice.value}>
      {choice.label}
    </option>
  ));
  return (
    <div class={classes}>
      <label for={id}>{label}</label>
      {control === "select" ? (
        <select {...typed}>{options}</select>
      ) : (
        <>
          <input
            {...typed}
            list={choices.length ? `${id}-choices` : undefined}
            placeholder={field.placeholder}
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
          />
          {choices.length > 0 && <datalist id={`${id}-choices`}>{options}</datalist>}
        </>
      )}
      {remarks}
    </div>
  );
}
