// Shows the response of an operation.
import { kindOfPath } from "../../api/identities";
import { Badge } from "../../components/controls";
import { Card } from "../../components/page";
import { InView, Notice } from "../../components/states";
import { Facts, SecretValue } from "../../components/values";
import type { Backend } from "./backend";
import { DataView, type Display } from "./data-view";
import type { Outcome } from "./execute";
import { isEmpty, isSensitive } from "./field-values";
import type { Operation } from "./openapi";
import { userData } from "./shown-once";

/** The fields of a result that the user most likely came for. */
const LEADING_FIELDS = [
  "token",
  "client_token",
  "service_account_token",
  "username",
  "password",
  "certificate",
  "private_key",
];

/** The data of these operations belongs to a user, so its names and types say nothing about what is secret. */
const USER_DATA = /^(wrapping\/unwrap|data\/.*|leases\/payload\/.*|\{path\})$/;

function displayOf(backend: Backend, { method, shape, template }: Operation): Display {
  if (method === "LIST") return { declared: [] };

  const writer = backend.find("POST", shape);
  const settings = method === "GET" && writer?.object ? writer.fields : [];
  const durations = backend.operations.flatMap(({ fields }) => fields.filter(({ format }) => format === "duration"));

  return { harmless: [...settings, ...durations].filter((field) => !isSensitive(field)), owner: kindOfPath(template) };
}

interface Props {
  backend: Backend;
  operation: Operation;
  outcome: Outcome;
  /** The result has secrets that are shown only once, and that the user has not copied. */
  uncopied?: boolean;
}

export function Result({ backend, operation, outcome: { response, text }, uncopied }: Props) {
  const lease = response.lease_id ? { lease_id: response.lease_id, lease_duration: response.lease_duration } : {};
  const leading = Object.fromEntries(LEADING_FIELDS.map((name) => [name, undefined]));
  const data = Object.fromEntries(
    Object.entries({ ...leading, ...(response.wrap_info ?? response.auth ?? response.data), ...lease }).filter(
      ([, value]) => !isEmpty(value),
    ),
  );
  const hasUserData = USER_DATA.test(operation.template) && !response.auth && !response.wrap_info;
  const hasData = !isEmpty(data) || (hasUserData && !isEmpty(response.data));

  // The page reports the warnings of a write.
  const warnings = operation.method === "GET" || operation.method === "LIST" ? (response.warnings ?? []) : [];

  return (
    <InView subject={text}>
      <div class="stack" role="region" aria-label="Result">
        {uncopied && <Notice tone="warning">This result is shown only once. Copy or download its secrets.</Notice>}
        {warnings.map((warning) => (
          <Notice key={warning} tone="warning">
            {warning}
          </Notice>
        ))}
        {hasData ? (
          <Card flush title="Result" actions={response.wrap_info && <Badge>Wrapped</Badge>}>
            <div key={text} class="result">
              {hasUserData ? (
                <Facts facts={userData(text).map(([key, value]) => [key, <SecretValue name={key} value={value} />])} />
              ) : (
                <DataView data={data} display={displayOf(backend, operation)} />
              )}
            </div>
          </Card>
        ) : (
          <Notice tone="success">
            {operation.method === "LIST" ? "The list is empty." : "The request succeeded."}
          </Notice>
        )}
      </div>
    </InView>
  );
}
