// Buttons, form fields, badges and tabs.
import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import { Icon, type IconName } from "./icon";

interface ButtonProps {
  children?: ComponentChildren;
  icon?: IconName;
  /** The accessible name and tooltip. Required if there are no children. */
  label?: string;
  variant?: "primary" | "danger" | "quiet";
  /** Renders a link. */
  href?: string;
  onClick?: () => void;
  submit?: boolean;
  busy?: boolean;
  disabled?: boolean;
  expanded?: boolean;
}

export function Button({
  children,
  icon,
  label,
  variant,
  href,
  onClick,
  submit,
  busy,
  disabled,
  expanded,
}: ButtonProps) {
  const shared = { class: `button ${variant ?? ""} ${children ? "" : "icon-only"}`, "aria-label": label, title: label };
  const content = (
    <>
      {busy ? <span class="spinner" /> : icon && <Icon name={icon} />}
      {children}
    </>
  );
  if (href)
    return (
      <a {...shared} href={href}>
        {content}
      </a>
    );
  return (
    <button
      {...shared}
      type={submit ? "submit" : "button"}
      onClick={onClick}
      disabled={disabled}
      aria-busy={busy}
      aria-expanded={expanded}
    >
      {content}
    </button>
  );
}

/** A form that never navigates, so its fields cannot reach a URL. */
export function Form({ onSubmit, children }: { onSubmit: () => void; children: ComponentChildren }) {
  const submit = (event: Event) => {
    event.preventDefault();
    onSubmit();
  };
  return (
    <form class="stack" method="dialog" autocomplete="off" onSubmit={submit}>
      {children}
    </form>
  );
}

/** Keeps the browser from storing what is typed, or sending it to a spelling service. */
export const PRIVATE_INPUT = { autocomplete: "off", autocapitalize: "off", spellcheck: false } as const;

interface FieldProps {
  label: string;
  hint?: ComponentChildren;
  error?: string;
  /** Renders the control with the given attributes. */
  children: (attributes: { id: string; "aria-describedby": string; "aria-invalid": boolean }) => ComponentChildren;
}

/** A label, a control and its help text. */
export function Field({ label, hint, error, children }: FieldProps) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children({ id, "aria-describedby": `${id}-hint`, "aria-invalid": Boolean(error) })}
      <div id={`${id}-hint`} class={error ? "hint danger-text" : "hint"}>
        {error ?? hint}
      </div>
    </div>
  );
}

export type Option = string | readonly [value: string, label: string];

export function Options({ options }: { options: readonly Option[] }) {
  const pairs = options.map((option) => (typeof option === "string" ? ([option, option] as const) : option));
  return (
    <>
      {pairs.map(([value, label]) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </>
  );
}

interface TextFieldProps extends Omit<FieldProps, "children"> {
  value: string;
  onInput: (value: string) => void;
  placeholder?: string;
  required?: boolean;
  autofocus?: boolean;
  /** Masks the value until it is revealed. */
  secret?: boolean;
  /** Makes the field a textarea. */
  rows?: number;
  autocomplete?: string;
  suggestions?: readonly Option[];
}

export function TextField({ label, hint, error, onInput, secret, rows, suggestions, ...rest }: TextFieldProps) {
  const [revealed, setRevealed] = useState(false);
  const masked = secret && !revealed;
  const shared = {
    ...PRIVATE_INPUT,
    ...rest,
    onInput: (event: { currentTarget: { value: string } }) => onInput(event.currentTarget.value),
  };
  return (
    <Field label={label} hint={hint} error={error}>
      {(attributes) => (
        <div class="input-row">
          {rows ? (
            <textarea {...shared} {...attributes} rows={rows} class={masked ? "masked" : ""} />
          ) : masked ? (
            <input {...shared} {...attributes} type="password" />
          ) : (
            <input {...shared} {...attributes} type="text" list={suggestions && `${attributes.id}-list`} />
          )}
          {suggestions && (
            <datalist id={`${attributes.id}-list`}>
              <Options options={suggestions} />
            </datalist>
          )}
          {secret && (
            <Button
              variant="quiet"
              icon={revealed ? "eyeOff" : "eye"}
              label={revealed ? "Hide input" : "Show input"}
              onClick={() => setRevealed(!revealed)}
            />
          )}
        </div>
      )}
    </Field>
  );
}

interface SelectFieldProps extends Omit<FieldProps, "children"> {
  value: string;
  onInput: (value: string) => void;
  options: readonly Option[];
  required?: boolean;
}

export function SelectField({ value, onInput, options, required, ...field }: SelectFieldProps) {
  return (
    <Field {...field}>
      {(attributes) => (
        <select
          {...attributes}
          value={value}
          required={required}
          onChange={(event) => onInput(event.currentTarget.value)}
        >
          <Options options={options} />
        </select>
      )}
    </Field>
  );
}

export function Checkbox(props: {
  label: string;
  hint?: ComponentChildren;
  checked: boolean;
  onChange: (checked: boolean) => void;
}) {
  const id = useId();
  return (
    <div class="field">
      <label class="checkbox">
        <input
          type="checkbox"
          checked={props.checked}
          aria-describedby={id}
          onChange={(event) => props.onChange(event.currentTarget.checked)}
        />
        {props.label}
      </label>
      <div id={id} class="hint">
        {props.hint}
      </div>
    </div>
  );
}

/** A filter box. The "/" key focuses the first one on the page. */
export function SearchBox({
  label,
  value,
  onInput,
}: {
  label: string;
  value: string;
  onInput: (value: string) => void;
}) {
  return (
    <div class="search">
      <Icon name="search" />
      <input
        {...PRIVATE_INPUT}
        type="search"
        aria-label={label}
        placeholder={label}
        value={value}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
      <kbd aria-hidden="true">/</kbd>
    </div>
  );
}

/** A choice between a few modes of one view. */
export function Segments<T extends string>(props: {
  label: string;
  value: T;
  options: readonly (readonly [T, string])[];
  onInput: (value: T) => void;
}) {
  return (
    <div class="segments" role="group" aria-label={props.label}>
      {props.options.map(([value, label]) => (
        <button key={value} type="button" aria-pressed={value === props.value} onClick={() => props.onInput(value)}>
          {label}
        </button>
      ))}
    </div>
  );
}

export type Tone = "neutral" | "accent" | "success" | "warning" | "danger";

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export interface Tab {
  label: string;
  href: string;
  current: boolean;
}

/** Links to sibling views. Entries that are false are left out. */
export function Tabs({ label, tabs }: { label: string; tabs: readonly (Tab | false)[] }) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map(
        (tab) =>
          tab && (
            <a key={tab.href} href={tab.href} aria-current={tab.current ? "page" : undefined}>
              {tab.label}
            </a>
          ),
      )}
    </nav>
  );
}
