// Reads the endpoints and field declarations of a backend from the server's OpenAPI document.
import type { Method } from "../../api/http";

export interface Schema {
  $ref?: string;
  type?: "string" | "integer" | "number" | "boolean" | "array" | "object";
  format?: string;
  description?: string;
  default?: unknown;
  enum?: string[];
  items?: Schema;
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | boolean;
  required?: string[];
  deprecated?: boolean;
  writeOnly?: boolean;
  "x-tenure-sensitive"?: boolean;
  "x-tenure-restricts-access"?: boolean;
  "x-tenure-unmasked"?: boolean;
  "x-tenure-multiline"?: boolean;
  "x-tenure-base64"?: boolean;
  "x-tenure-policy-names"?: boolean;
  /** What a comma means within an entry of a list. If absent, it is part of the value. */
  "x-tenure-commas"?: "separate" | "ambiguous";
  /** Only on a request body. */
  "x-tenure-object"?: StoredObject;
}

/** Describes the object that a write stores. */
interface StoredObject {
  /** The write-only fields, each with the key of a read that shows whether it is set, or "" if it always is. */
  secrets?: Record<string, string>;
  /** The fields that name another object, each with that object's directory. */
  references?: Record<string, string>;
  /** The fields whose stored value is valid only with that of another field, each with that field. */
  dependsOn?: Record<string, string>;
  /** The fields that affect a write, but are not stored. */
  inputs?: string[];
  /** The fields that cannot change after creation. */
  fixed?: string[];
  /** Whether the write resets the fields that it omits. */
  replaces?: boolean;
  /** The member of a read that contains further fields of the write. */
  nested?: string;
  /** The members of a read that the write knows by another name, each with that name. */
  renamed?: Record<string, string>;
  /** The error with which a read reports that the object does not exist, if it is not a 404. */
  absentError?: string;
}

export interface MountType {
  kind: "secret" | "auth";
  type: string;
  description: string;
}

interface OperationObject {
  summary?: string;
  tags?: string[];
  "x-tenure-shown-once"?: string[];
  parameters?: { name: string; required?: boolean; schema: Schema }[];
  requestBody?: { content: Record<string, { schema: Schema }> };
}

export interface OpenApi {
  paths: Record<
    string,
    Partial<Record<Lowercase<Method>, OperationObject>> & {
      "x-vault-sudo"?: boolean;
      parameters?: { name: string; "x-tenure-multi-segment"?: boolean }[];
    }
  >;
  "x-tenure-mount-types"?: MountType[];
  components: { schemas: Record<string, Schema> };
}

export interface FieldSpec extends Omit<Schema, "required"> {
  /** A nested field has a dot in its name. */
  name: string;
  required: boolean;
}

export interface Operation {
  method: Method | "LIST";
  /** The path within the backend, such as "roles/{name}". */
  template: string;
  /** The template with "{}" for each parameter. */
  shape: string;
  parameters: string[];
  /** The parameters whose values can have several segments. */
  multiSegment: string[];
  summary: string;
  /** The backend, such as "pki", "auth-userpass" or "system". */
  tag: string;
  /** The members of the result that no later request returns. "*" is every member. */
  shownOnce: string[];
  fields: FieldSpec[];
  /** Whether the body is any JSON object instead of declared fields. */
  freeform: boolean;
  sudo: boolean;
  object?: StoredObject;
}

/** The server declares only objects that have their name in their path. */
const UNDECLARED_OBJECTS: Record<string, StoredObject> = {
  "POST /identity/mfa/method/totp/{method_id}": { replaces: true, renamed: { name: "method_name" } },
};

const PARAMETER = /\{([^}]*)\}/g;

function flatten({ properties = {}, required = [] }: Schema, prefix = ""): FieldSpec[] {
  return Object.entries(properties).flatMap(([name, schema]) => {
    if (schema.deprecated) return [];
    return schema.properties
      ? flatten(schema, `${prefix}${name}.`)
      : [{ ...schema, name: prefix + name, required: required.includes(name) }];
  });
}

/** Returns the operations whose paths start with `prefix`. */
export function operations(document: OpenApi, prefix: string): Operation[] {
  return Object.entries(document.paths).flatMap(([path, item]) => {
    if (!path.startsWith(prefix)) return [];
    const template = path.slice(prefix.length);
    const parameters = Array.from(template.matchAll(PARAMETER), ([, name = ""]) => name);
    return (["GET", "POST", "PATCH", "DELETE"] as const).flatMap((method): Operation[] => {
      const declared = item[method.toLowerCase() as Lowercase<Method>];
      if (!declared) return [];
      const content = Object.entries(declared.requestBody?.content ?? {});
      const reference = content.find(([type]) => type.endsWith("json"))?.[1].schema;
      if (content.length > 0 && !reference) return []; // Takes a file.
      const body = document.components.schemas[reference?.$ref?.split("/").pop() ?? ""] ?? reference ?? {};
      const query = (declared.parameters ?? []).map(({ name, schema, required = false }) => ({
        ...schema,
        name,
        required,
      }));
      const lists = method === "GET" && template.endsWith("/");
      // A secret must not enter a URL.
      const fields = [
        ...flatten(body),
        ...query.filter(
          (field) =>
            !field.deprecated && !field["x-tenure-sensitive"] && !["list", "scan", "token"].includes(field.name),
        ),
      ];
      return [
        {
          method: lists ? "LIST" : method,
          template,
          shape: template.replace(PARAMETER, "{}"),
          parameters,
          multiSegment: (item.parameters ?? [])
            .filter((parameter) => parameter["x-tenure-multi-segment"])
            .map(({ name }) => name),
          summary: declared.summary ?? "",
          tag: declared.tags?.[0] ?? "",
          shownOnce: declared["x-tenure-shown-once"] ?? [],
          fields: fields.filter(({ name }) => !parameters.includes(name)),
          freeform: body.additionalProperties === true && !body.properties,
          sudo: item["x-vault-sudo"] ?? false,
          object: body["x-tenure-object"] ?? UNDECLARED_OBJECTS[`${method} ${path}`],
        },
      ];
    });
  });
}
