// Buttons, form fields, badges and tabs.
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { strayWhitespace } from "../lib/whitespace";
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
  /** Set this on every button that sends a request. It then treats a double click as one click. */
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
  // The first click's request can finish before the second click of a double click.
  const click = (event: MouseEvent) => (busy !== undefined && event.detail > 1 ? event.preventDefault() : onClick?.());
  return (
    <button
      {...shared}
      type={submit ? "submit" : "button"}
      onClick={click}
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
    // A dialog's form can be within another form.
    event.stopPropagation();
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

/** Browsers ignore autocomplete="off" for a password and the field before it, and fill in the user's own login. */
const NOT_A_LOGIN = {
  autocomplete: "new-password",
  "data-1p-ignore": true,
  "data-bwignore": true,
  "data-lpignore": true,
} as const;

/** Returns the text that a paste would produce if the control kept line ends. */
function textAfterPaste(event: ClipboardEvent, control: HTMLInputElement): string {
  const { value, selectionStart, selectionEnd } = control;
  return (
    value.slice(0, selectionStart ?? 0) +
    (event.clipboardData?.getData("text/plain") ?? "") +
    value.slice(selectionEnd ?? value.length)
  );
}

/** Returns a paste handler for a one-line input, which would otherwise join several lines. */
export function keepPastedLines(onInput: (value: string) => void) {
  return (event: ClipboardEvent) => {
    const text = textAfterPaste(event, event.currentTarget as HTMLInputElement);
    if (!text.trim().includes("\n")) return;
    event.preventDefault();
    onInput(text.replaceAll("\r\n", "\n"));
  };
}

/** Warns of white space around a text, which is easy to paste and hard to see. */
export function SpaceWarning({
  subject,
  text,
  onTrim,
}: {
  subject: string;
  text: string;
  onTrim?: (text: string) => void;
}) {
  const problem = strayWhitespace(text);
  if (!problem) return null;
  return (
    <div class="hint warning-text">
      {subject} {problem}.{" "}
      {onTrim && (
        <button type="button" class="link" onClick={() => onTrim(text.trim())}>
          Trim it
        </button>
      )}
    </div>
  );
}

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
  inputMode?: "numeric";
  suggestions?: readonly Option[];
  /** For a value that is stored as it is: warns of white space around it, and keeps pasted line ends. */
  checkSpaces?: boolean;
}

export function TextField({
  label,
  hint,
  error,
  onInput,
  secret,
  rows,
  suggestions,
  checkSpaces,
  ...rest
}: TextFieldProps) {
  const [revealed, setRevealed] = useState(false);
  const masked = secret && !revealed;
  const multiline = rows !== undefined || rest.value.includes("\n");
  const textarea = useRef<HTMLTextAreaElement>(null);
  const wasMultiline = useRef(multiline);
  // A paste can replace the input with a textarea, which must then stay and get the focus.
  useLayoutEffect(() => {
    if (multiline && !wasMultiline.current) textarea.current?.focus();
    wasMultiline.current ||= multiline;
  }, [multiline]);
  const onPaste = checkSpaces ? keepPastedLines(onInput) : undefined;
  const shared = {
    ...PRIVATE_INPUT,
    ...(secret && !multiline && !rest.autocomplete ? NOT_A_LOGIN : {}),
    ...rest,
    onInput: (event: { currentTarget: { value: string } }) => onInput(event.currentTarget.value),
  };
  return (
    <Field label={label} hint={hint} error={error}>
      {(attributes) => (
        <>
          <div class="input-row">
            {multiline || wasMultiline.current ? (
              <textarea {...shared} {...attributes} ref={textarea} rows={rows ?? 5} class={masked ? "masked" : ""} />
            ) : masked ? (
              <input {...shared} {...attributes} type="password" onPaste={onPaste} />
            ) : (
              <input
                {...shared}
                {...attributes}
                type="text"
                onPaste={onPaste}
                list={suggestions && `${attributes.id}-list`}
              />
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
          {checkSpaces && rows === undefined && <SpaceWarning subject="The value" text={rest.value} onTrim={onInput} />}
        </>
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
