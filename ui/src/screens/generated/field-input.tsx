// The control for one declared field.
import { useState } from "preact/hooks";
import { list, read } from "../../api/http";
import { visibleMounts } from "../../api/mounts";
import { Checkbox, type Option, SelectField, TextField } from "../../components/controls";
import { ListField, PairsField } from "../../components/list-fields";
import { mapLimited } from "../../lib/async";
import { useLoad } from "../../lib/hooks";
import { type Control, isSensitive, label, plainText } from "./field-values";
import type { FieldSpec } from "./openapi";

/** Suggesting an entity or a group costs a read, because their lists have no IDs. */
const MAX_IDENTITY_SUGGESTIONS = 50;
const MULTILINE =
  /(pem|_cert|certificate|csr|_statements|_document|pubkeys|_bundle|^crl|^policy|^tls_ca|^private_key|^tls_certificate_key|_json)$/;
/** Marked as sensitive to keep them out of logs, but useless to an onlooker. */
const READABLE = /^(certificate|csr|ciphertext|signature|hmac|code)$/;

/** Renders a help text, in which backticks mark code. */
export function Help({ text }: { text: string }) {
  return <>{text.split("`").map((part, index) => (index % 2 === 1 ? <code key={index}>{part}</code> : part))}</>;
}

async function identities(kind: string, signal: AbortSignal): Promise<Option[]> {
  const { keys } = await list(`identity/${kind}/name/`, { signal });
  return mapLimited(
    keys.slice(0, MAX_IDENTITY_SUGGESTIONS),
    4,
    async (name) => [(await read<{ id: string }>(`identity/${kind}/name/${name}`, { signal })).id, name] as const,
  );
}

/** Returns existing objects that the field can refer to. `path` is the form's API path. */
async function suggest(name: string, prefix: string, path: string, signal: AbortSignal): Promise<Option[]> {
  const names = async (directory: string) => (await list(directory, { signal })).keys;
  if (/(^|_)policies$/.test(name)) return (await names("sys/policies/acl/")).filter((policy) => policy !== "root");
  if (name === "db_name") return names(`${prefix}config/`);
  if (name === "default_role") return names(`${prefix}role/`);
  if (name === "password_policy") return names("sys/policies/password/");
  if (name === "plugin_name") return ["postgresql-database-plugin", "mysql-database-plugin"];
  if (name === "mount_accessor")
    return (await visibleMounts(signal)).auth.flatMap(({ accessor, path }) =>
      accessor ? [[accessor, path] as const] : [],
    );
  if (/_(entity|group)_ids?$|^canonical_id$/.test(name))
    return identities((name === "canonical_id" ? path : name).includes("group") ? "group" : "entity", signal);
  return [];
}

interface Props {
  field: FieldSpec;
  control: Control;
  onInput: (control: Control) => void;
  /** Follows the field's description. */
  note?: string;
  prefix: string;
  path: string;
}

function Input({ field, control, onInput, note = "", suggestions }: Props & { suggestions?: Option[] }) {
  const common = { label: label(field.name), hint: <Help text={`${field.description ?? ""} ${note}`.trim()} /> };
  const { required } = field;
  const secret = isSensitive(field) && !READABLE.test(field.name);
  const multiline = MULTILINE.test(field.name) && field.name !== "password_policy";
  switch (control.kind) {
    case "boolean":
      return <Checkbox {...common} checked={control.value} onChange={(value) => onInput({ ...control, value })} />;
    case "list":
      return (
        <ListField
          {...common}
          multiline={multiline}
          suggestions={field.items?.enum ?? suggestions}
          entries={control.value}
          onInput={(value) => onInput({ ...control, value })}
        />
      );
    case "pairs":
      return <PairsField {...common} entries={control.value} onInput={(value) => onInput({ ...control, value })} />;
    case "json":
      return (
        <TextField
          {...common}
          rows={4}
          secret={secret}
          placeholder={field.type === "array" ? "A JSON list" : "A JSON object"}
          value={control.value}
          onInput={(value) => onInput({ ...control, value })}
        />
      );
    case "base64":
      return (
        <div>
          <TextField
            {...common}
            hint={control.encoded ? common.hint : "The console encodes this text as base64."}
            rows={3}
            secret={secret}
            required={required}
            value={control.value}
            onInput={(value) => onInput({ ...control, value })}
          />
          <Checkbox
            label={`${common.label} is already base64`}
            checked={control.encoded}
            onChange={(encoded) => onInput({ ...control, encoded })}
          />
        </div>
      );
    case "text": {
      const text = {
        ...common,
        required,
        value: control.value,
        onInput: (value: string) => onInput({ ...control, value }),
      };
      const fallback = plainText(field.default);
      if (field.enum) {
        const choices = [...new Set([...field.enum, control.value])].filter(Boolean);
        return (
          <SelectField
            {...text}
            options={[["", required ? "Choose" : fallback ? `Default (${fallback})` : "Default"], ...choices]}
          />
        );
      }
      const placeholder = fallback || (field.format === "duration" ? "Such as 90s, 30m or 24h" : undefined);
      return (
        <TextField
          {...text}
          secret={secret}
          rows={multiline || control.value.includes("\n") ? 5 : undefined}
          placeholder={placeholder}
          suggestions={suggestions}
        />
      );
    }
  }
}

export function FieldInput(props: Props) {
  const [focused, setFocused] = useState(false);
  const suggestions = useLoad(
    async (signal) => (focused ? suggest(props.field.name, props.prefix, props.path, signal) : []),
    [focused],
  ).data;
  return (
    <div onFocusIn={() => setFocused(true)}>
      <Input {...props} suggestions={suggestions?.length ? suggestions : undefined} />
    </div>
  );
}
