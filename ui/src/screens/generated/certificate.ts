// Reads the name and the expiry of an X.509 certificate, which the API returns only as PEM.
import { fromBase64 } from "../../lib/base64";
import { plainText } from "./field-values";

const VERSION_TAG = 0xa0;
const UTC_TIME_TAG = 0x17;
const BMP_STRING_TAG = 0x1e;
const COMMON_NAME_OID = "85,4,3";

interface Element {
  tag: number;
  content: Uint8Array;
}

/** Splits the content of a constructed DER element. */
function children(parent?: Pick<Element, "content">): Element[] {
  const elements = [];

  for (let rest = parent?.content ?? new Uint8Array(); rest.length > 0;) {
    const [tag = 0, size = 0] = rest;
    const start = 2 + (size < 0x80 ? 0 : size - 0x80);
    const length = size < 0x80 ? size : rest.subarray(2, start).reduce((sum, byte) => sum * 256 + byte, 0);

    elements.push({ tag, content: rest.subarray(start, start + length) });
    rest = rest.subarray(start + length);
  }

  return elements;
}

const textOf = ({ tag, content }: Element): string =>
  new TextDecoder(tag === BMP_STRING_TAG ? "utf-16be" : "utf-8").decode(content);

function toRfc3339(time: Element): string {
  const digits = textOf(time);
  const century = time.tag !== UTC_TIME_TAG ? "" : digits < "50" ? "20" : "19";

  return (century + digits).replace(/^(\d{4})(..)(..)(..)(..)(..)Z$/, "$1-$2-$3T$4:$5:$6Z");
}

/** If a read has a certificate, adds its `common_name` and `not_after`, as the list of certificates has them. */
export function withCertificateFacts(data: Record<string, unknown>): Record<string, unknown> {
  const base64 = /^-----BEGIN CERTIFICATE-----([^-]+)/.exec(String(data.certificate))?.[1];
  if (!base64) return data;

  const [certificate] = children({ content: fromBase64(base64.replace(/\s/g, "")) });
  const [, , , validity, subject] = children(children(certificate)[0]).filter(({ tag }) => tag !== VERSION_TAG);
  const [, notAfter] = children(validity);
  const attributes = children(subject).flatMap(children).map(children);
  const [, name] = attributes.findLast(([oid]) => oid?.content.join() === COMMON_NAME_OID) ?? [];

  return { common_name: name && textOf(name), not_after: notAfter && toRfc3339(notAfter), ...data };
}

/** Returns the name by which people know a certificate or an issuer, or "" if it has none. */
export function certificateName({ common_name, issuer_name, dns_names }: Record<string, unknown> = {}): string {
  const name = plainText(common_name) || plainText([dns_names].flat()[0]);
  const alias = plainText(issuer_name);

  return name && alias ? `${name} (${alias})` : name || alias;
}
