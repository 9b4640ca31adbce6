// The second step of a login. The request ID and the codes exist only in component state.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { ApiError, toApiError } from "../../api/errors";
import { client, inNamespace } from "../../api/grpc";
import { reportWarnings } from "../../api/reports";
import { Button, Form, SelectField, TextField } from "../../components/controls";
import { ErrorNotice, Notice } from "../../components/states";
import { AuthService } from "../../gen/tenure/v1/auth_pb";
import { useAction } from "../../lib/hooks";
import { namespaceLabel, ROOT } from "../../lib/namespace";
import {
  chosenMethods,
  constraintsToPrompt,
  methodLabel,
  type MfaRequirement,
  missingEnrollments,
} from "./requirement";

interface Props {
  requirement: MfaRequirement;
  /** The namespace of the login. */
  namespace: string;
  onToken: (token: string | undefined) => Promise<void>;
  /** Abandons the login. There is no error if the user canceled it. */
  onAbort: (error?: ApiError) => void;
}

/** Returns the login's token. Unlike HTTP, gRPC-Web reports the reason of a failure. */
async function validate(
  requirement: MfaRequirement,
  namespace: string,
  codes: Record<string, string>,
): Promise<string | undefined> {
  const { auth } = await client(AuthService).validateMfa(
    { mfaRequestId: requirement.mfa_request_id, codes },
    inNamespace(namespace),
  );

  reportWarnings(auth);
  return auth?.clientToken;
}

function explain(error: ApiError): ApiError {
  if (error.reason !== "INVALID_MFA_REQUEST") return error;

  return new ApiError(error.kind, "This sign-in has expired or is no longer valid. Sign in again.");
}

function CodeForm({ requirement, namespace, onToken, onAbort }: Props): ComponentChildren {
  const [choices, setChoices] = useState(new Map<string, string>());
  const [codes, setCodes] = useState<Record<string, string>>({});
  const action = useAction();
  const constraints = constraintsToPrompt(requirement);
  const methods = chosenMethods(constraints, choices);

  // Browsers honor `autofocus` only once per page.
  const inputs = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (!action.busy) inputs.current?.querySelector("input")?.focus();
  }, [action.busy]);

  const submit = async (): Promise<void> => {
    // Authenticator apps display a code in groups, such as "123 456".
    const entered = methods.map(({ id }) => [id, (codes[id] ?? "").replace(/\s/g, "")] as const);

    try {
      await onToken(await validate(requirement, namespace, Object.fromEntries(entered)));
    } catch (cause) {
      const error = toApiError(cause);
      if (error.transient) throw error;
      if (error.reason !== "MFA_DENIED") return onAbort(explain(error));

      setCodes({});
      throw error;
    }
  };

  return (
    <Form onSubmit={() => action.run(submit)}>
      {namespace !== ROOT && (
        <p>
          You are signing in to <strong>{namespaceLabel(namespace)}</strong>.
        </p>
      )}
      <p class="muted">Enter the current {methods.length > 1 ? "codes" : "code"} from your authenticator app.</p>
      {constraints
        .filter((constraint) => constraint.methods.length > 1)
        .map(({ name, methods: alternatives }) => (
          <SelectField
            key={name}
            label={`Method for ${name}`}
            value={choices.get(name) ?? alternatives[0]?.id ?? ""}
            options={alternatives.map((method) => [method.id, methodLabel(method)] as const)}
            onInput={(id) => setChoices(new Map(choices).set(name, id))}
          />
        ))}
      <div ref={inputs} class="stack">
        {methods.map((method) => (
          <TextField
            key={method.id}
            label={`Code for ${methodLabel(method)}`}
            value={codes[method.id] ?? ""}
            onInput={(code) => setCodes((previous) => ({ ...previous, [method.id]: code }))}
            autocomplete="one-time-code"
            inputMode="numeric"
            required
          />
        ))}
      </div>
      <ErrorNotice error={action.error} />
      <Button submit variant="primary" busy={action.busy}>
        Verify
      </Button>
      <Button disabled={action.busy} onClick={() => onAbort()}>
        Cancel
      </Button>
    </Form>
  );
}

export function MfaPrompt(props: Props): ComponentChildren {
  const missing = missingEnrollments(props.requirement);
  if (missing.length === 0) return <CodeForm {...props} />;

  return (
    <>
      <Notice tone="danger">
        This sign-in needs a one-time code, but you are not enrolled in {missing.join(", nor in ")}. Ask an
        administrator to enroll you, and then sign in again.
      </Notice>
      <Button onClick={() => props.onAbort()}>Back to sign-in</Button>
    </>
  );
}
