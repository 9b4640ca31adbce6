// Sends the request of a generated form.
import { type Envelope, send } from "../../api/http";
import { omitsDescendants } from "../../api/namespaces";
import { report } from "../../api/reports";
import { toast } from "../../components/toast";
import { download } from "../../components/values";
import { isObject, parseJson } from "../../lib/json";
import { label, plainText } from "./field-values";
import type { FieldSpec, Operation } from "./openapi";

export interface Outcome {
  response: Partial<Envelope>;
  parameters: string[];
  /** The response's text, which has its numbers and key order intact. */
  text: string;
  /** The edited fields that still have their previous values. */
  unchanged?: FieldSpec[];
}

export async function execute(
  { method }: Operation,
  path: string,
  body: Record<string, unknown> | string,
  wrapTtl: string,
): Promise<Omit<Outcome, "parameters">> {
  const headers = wrapTtl ? { "X-Vault-Wrap-TTL": wrapTtl } : undefined;
  const hasBody = method === "POST" || method === "PATCH";
  const query = hasBody
    ? {}
    : Object.fromEntries(Object.entries(body).map(([name, value]) => [name, [value].flat().map(plainText).join(",")]));
  // A GET can issue credentials, so it is not repeated either.
  const options = {
    headers,
    body: hasBody ? body : undefined,
    idempotent: method === "LIST",
    allowNotFound: method === "LIST",
  };
  const response = await send(method === "LIST" ? "GET" : method, path, {
    ...options,
    query: method === "LIST" ? { ...query, list: "true" } : query,
  });
  if (response.status === 404) {
    const empty = (await response.json().catch(() => ({}))) as Partial<Envelope> & { errors?: string[] };
    // An empty list reports its omission as an error, because Vault's clients take a warning for a result.
    const omissions = (empty.errors ?? []).filter((error) => omitsDescendants([error]));
    return { response: { data: { keys: [] }, warnings: [...(empty.warnings ?? []), ...omissions] }, text: "" };
  }
  if (response.status !== 204 && !response.headers.get("Content-Type")?.includes("json")) {
    download(path.replace(/\W+/g, "-"), await response.blob());
    return { response: {}, text: "" };
  }
  const text = await response.text();
  const parsed = text === "" ? {} : parseJson(text);
  return {
    text,
    response:
      isObject(parsed) && "request_id" in parsed ? parsed : { data: isObject(parsed) ? parsed : { value: parsed } },
  };
}

/** Reports a write with `success`, or else the changes that it did not store. */
export function reportSaved({ unchanged = [] }: Outcome, success: string): void {
  const names = unchanged.map(({ name }) => label(name)).join(", ");

  if (unchanged.length === 0) toast(success);
  else report([`The server accepted the request, but did not change ${names}.`]);
}
