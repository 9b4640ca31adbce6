// Displays the data of a response, whose fields the server does not declare.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Alias, type IdentityKind, isIdentityId, kindOfField } from "../../api/identities";
import { Badge, Button } from "../../components/controls";
import { AliasLink, type IdentityCaches, IdentityList, useIdentityNames } from "../../components/identities";
import { QrCode } from "../../components/qr-code";
import { CopyButton, Countdown, download, Facts, SecretValue, Time } from "../../components/values";
import { fromBase64 } from "../../lib/base64";
import { isObject } from "../../lib/json";
import { REFERENCE_FIELDS, ReferenceList } from "../mfa/references";
import { durationText, isEmpty, isMasked, label, plainText } from "./field-values";
import type { FieldSpec } from "./openapi";

/** The strings of an operation's result are masked, except for times, declared settings and these fields. */
const PUBLIC_RESULT =
  /^(certificate|signed_key|public_key|issuing_ca|ca_chain|csr|serial_number|ciphertext|signature|hmac|sum|name|username|display_name|path|creation_path|period|rotation_schedule|accessor|policies|(token|identity)_policies|imported_(issuers|keys)|(issuer|key|entity|lease|canonical|namespace|method|spiffe)_(id|name|path)|id|alias_identifiers|service_account_(name|namespace)|type|state|(\w+_)?(status|version|address|nonce)|description|uuid|hostname|cluster_(id|name)|node_id|leader|voters|capabilities|crl|issuer|jwks_uri|pgp_fingerprints?|.*_(time|type|accessor|rotation|threshold|mode|supported))$/;
/** Stored settings are shown, except for these fields and those declared as sensitive. */
const SECRET_SETTING = /(^|_)(password|secret|secret_key|private_key|token|jwt)$/;
const DURATION = /(^|_)(ttl|period|duration|interval|leeway|rotation_window)$/;
const RFC_3339 = /^[1-9]\d{3}-\d\d-\d\dT[\d:.]+Z$/;
const UNIX_TIME = /^(expiration|generated|not_before|not_after|.*_time)$/;

export interface Display {
  /** The request fields of the same object. Undefined for the result of an operation. */
  declared?: readonly FieldSpec[];
  /** Set if the data is an entity or a group, or an alias of one. */
  owner?: IdentityKind;
  /** Of a result: the declarations that show its members not to be secret. */
  harmless?: readonly FieldSpec[];
}

const hasPrivateKey = (key: string, value: unknown) =>
  typeof value === "string" && (key === "private_key" ? value !== "" : value.includes("PRIVATE KEY-----"));

const declarationOf = (key: string, { declared, harmless }: Display) =>
  (declared ?? harmless)?.find(({ name }) => name === key);

function isSecret(key: string, display: Display, siblings: Record<string, unknown>): boolean {
  const value = siblings[key];
  // A PEM bundle has the key next to the certificate.
  if (hasPrivateKey(key, value)) return true;

  const field = declarationOf(key, display);
  if (display.declared) return SECRET_SETTING.test(key) || (field !== undefined && isMasked(field));
  if (field || typeof value === "number" || (typeof value === "string" && RFC_3339.test(value))) return false;

  // A token lookup returns the token as `id`.
  return !PUBLIC_RESULT.test(key) || (key === "id" && "accessor" in siblings);
}

/** Renders a value that is not secret on one line. */
export function Brief({ name, value, field }: { name: string; value: unknown; field?: FieldSpec }): ComponentChildren {
  if (isEmpty(value)) return <span class="muted">–</span>;
  if (typeof value === "boolean") return value ? "Yes" : "No";
  if (Array.isArray(value)) return value.map((each, index) => <Badge key={index}>{plainText(each)}</Badge>);
  if (typeof value === "number" && (field?.format === "duration" || DURATION.test(name))) return durationText(value);
  if (typeof value === "number" && name === "expire_time") return <Countdown until={value * 1000} />;
  if (typeof value === "number" && value > 1e9 && (UNIX_TIME.test(name) || /^\d+$/.test(name)))
    return <Time value={value * 1000} />;
  return typeof value === "string" && RFC_3339.test(value) ? <Time value={value} /> : plainText(value);
}

function decodedText(base64: unknown): string | undefined {
  try {
    return typeof base64 === "string"
      ? new TextDecoder("utf-8", { fatal: true }).decode(fromBase64(base64))
      : undefined;
  } catch {
    return undefined;
  }
}

function HiddenQrCode({ png }: { png: string }) {
  const [revealed, setRevealed] = useState(false);
  return revealed ? (
    <QrCode png={png} />
  ) : (
    <Button icon="eye" onClick={() => setRevealed(true)}>
      Reveal QR code
    </Button>
  );
}

function Value({
  name,
  value,
  secret,
  display,
}: {
  name: string;
  value: unknown;
  secret: boolean;
  display: Display;
}): ComponentChildren {
  if (isEmpty(value) || typeof value === "boolean") return <Brief name={name} value={value} />;
  if (isObject(value))
    return (
      <div class="nested">
        <DataView data={value} display={display} verbatim />
      </div>
    );
  const isShort = (each: unknown) => typeof each !== "object" && plainText(each).length < 34;
  if (Array.isArray(value) && (secret || !value.every(isShort))) {
    return (
      <div class="value-list">
        {value.map((each: unknown, index) => (
          <Value key={index} name={name} value={each} secret={secret} display={display} />
        ))}
      </div>
    );
  }
  if (Array.isArray(value))
    return (
      <div class="row">
        <Brief name={name} value={value} />
      </div>
    );
  const text = plainText(value);
  if (name === "barcode" && text.startsWith("iVBOR")) return <HiddenQrCode png={text} />;
  const save = text.startsWith("-----BEGIN ") && (
    <Button
      variant="quiet"
      icon="download"
      label={`Download ${name}`}
      onClick={() => download(`${name}.pem`, `${text}\n`)}
    />
  );
  if (secret) return <SecretValue name={name} value={text} badge={save} />;
  if (typeof value !== "string" || text.length < 20 || /^\d{4}-\d\d-\d\dT/.test(text))
    return <Brief name={name} value={value} field={declarationOf(name, display)} />;
  return (
    <div class="value">
      <code class={text.length > 400 ? "long" : ""} tabIndex={text.length > 400 ? 0 : undefined}>
        {text}
      </code>
      {save}
      <CopyButton text={text} label={`Copy ${name}`} />
    </div>
  );
}

const isAlias = (value: unknown): value is Alias & Record<string, unknown> =>
  isObject(value) && isIdentityId(value.id) && typeof value.name === "string";

const isEnrollments = (key: string, { owner }: Display): boolean => owner === "entity" && key === "mfa_method_ids";

/** Renders a field that refers to entities, groups, aliases or methods by name. Returns undefined for other fields. */
function namedValue(key: string, value: unknown, display: Display, names: IdentityCaches): ComponentChildren {
  const { owner } = display;
  if (isEmpty(value)) return isEnrollments(key, display) ? "Not enrolled" : undefined;

  const values = [value].flat();
  if (display.declared && REFERENCE_FIELDS.includes(key))
    return <ReferenceList field={key} ids={values.map(plainText)} />;
  if (!owner && key !== "entity_id" && !(display.declared && key.startsWith("identity_"))) return undefined;

  if (key === "earlier_entities")
    return (
      <IdentityList
        label={label(key)}
        ids={values.filter(isObject).map(({ id }) => plainText(id))}
        names={names.entity}
      />
    );

  const kind = kindOfField(key, owner);
  if (kind && values.every(isIdentityId)) return <IdentityList label={label(key)} ids={values} names={names[kind]} />;
  if (!owner || !/^alias(es)?$/.test(key) || !values.every(isAlias)) return undefined;

  return values.map((alias) => (
    <div key={alias.id}>
      <AliasLink alias={alias} kind={owner} />
      <details>
        <summary>Details</summary>
        <Value name={key} value={alias} secret={false} display={display} />
      </details>
    </div>
  ));
}

/** With `verbatim`, keys are users' data, and are not turned into labels. */
export function DataView({
  data,
  display,
  verbatim,
}: {
  data: Record<string, unknown>;
  display: Display;
  verbatim?: boolean;
}) {
  const names = useIdentityNames();
  const facts = Object.entries(data).map(
    ([key, value]) =>
      [
        verbatim ? key : isEnrollments(key, display) ? "MFA methods" : label(key),
        (!verbatim && namedValue(key, value, display, names)) || (
          <Value name={key} value={value} secret={isSecret(key, display, data)} display={display} />
        ),
      ] as const,
  );
  const decoded = decodedText(data.plaintext);
  return (
    <Facts
      facts={[
        decoded !== undefined && ["Decoded plaintext", <SecretValue name="decoded plaintext" value={decoded} />],
        ...facts,
      ]}
    />
  );
}

/** Shows the `first` fields and the others that are set, and folds the rest away. */
export function SettingsView({
  data,
  declared,
  owner,
  first = "",
}: {
  data: Record<string, unknown>;
  declared: readonly FieldSpec[];
  owner?: IdentityKind;
  first?: string;
}) {
  const leading = first.split(" ").filter((name) => name in data);
  const keys = [...new Set([...leading, ...Object.keys(data)])];
  const isDefault = (key: string) => {
    if (key === "earlier_entities_complete") return data[key] === true;

    const fallback = declared.find((field) => field.name === key)?.default;
    return fallback === undefined ? isEmpty(data[key]) || !data[key] : plainText(fallback) === plainText(data[key]);
  };
  const folded = keys.length > 8 ? keys.filter((key) => !leading.includes(key) && isDefault(key)) : [];
  const pick = (names: string[]) => Object.fromEntries(names.map((key) => [key, data[key]]));
  return (
    <>
      <DataView data={pick(keys.filter((key) => !folded.includes(key)))} display={{ declared, owner }} />
      {folded.length > 0 && (
        <details class="folded">
          <summary>{folded.length} more, unset or at their defaults</summary>
          <DataView data={pick(folded)} display={{ declared }} />
        </details>
      )}
    </>
  );
}
