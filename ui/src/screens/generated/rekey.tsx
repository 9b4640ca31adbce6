// The form that submits a key share to a rekey. New shares take effect only after the page has shown them, so a
// lost response or a closed tab leaves the old ones valid. Only the gRPC API has these two steps.
import { useEffect, useState } from "preact/hooks";
import { ApiError } from "../../api/errors";
import { client } from "../../api/grpc";
import { Help } from "../../components/help";
import { ErrorNotice, Notice } from "../../components/states";
import { KeyService, RekeyTarget, type UpdateRekeyResponse } from "../../gen/tenure/v1/key_pb";
import { fromBase64 } from "../../lib/base64";
import { cli } from "../../lib/command";
import { useDraft } from "../../lib/drafts";
import { useAction } from "../../lib/hooks";
import type { Backend } from "./backend";
import type { Data } from "./edits";
import { plainText } from "./field-values";
import type { Operation } from "./openapi";
import { OperationForm } from "./operation-form";
import { Result } from "./result";
import { secretsOf, useSecretsGuard } from "./shown-once";

const KEEP_BOTH = "Keep both the old and the new shares until one set has unsealed a node.";

/** Returns the key that an operation submits shares for, or undefined if it is another operation. */
export function rekeyTarget({ prefix }: Backend, { template }: Operation): RekeyTarget | undefined {
  if (prefix !== "sys/" || !/^(rekey(-recovery-key)?|rotate\/(root|recovery))\/update$/.test(template))
    return undefined;

  return template.includes("recovery") ? RekeyTarget.RECOVERY : RekeyTarget.ROOT;
}

const toHex = (bytes: Uint8Array) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
const toBase64 = (bytes: Uint8Array) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));

function decodeShare(text: string): Uint8Array {
  if (/^([0-9a-f]{2})+$/i.test(text)) return Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));

  try {
    return fromBase64(text);
  } catch {
    throw new ApiError("invalid", "The key must be hex or base64.");
  }
}

/** Returns the fields of the HTTP API's response. */
function toFields({ status, complete, shares }: UpdateRekeyResponse): Data {
  return {
    nonce: status?.nonce,
    ...(complete
      ? { complete, keys: shares.map(toHex), keys_base64: shares.map(toBase64) }
      : { t: status?.threshold, n: status?.shares, progress: status?.progress, required: status?.required }),
    pgp_fingerprints: status?.pgpFingerprints,
    backup: status?.backup,
    verification_required: status?.verificationRequired,
    verification_nonce: status?.verificationNonce,
  };
}

export function RekeyForm({
  backend,
  operation,
  target,
}: {
  backend: Backend;
  operation: Operation;
  target: RekeyTarget;
}) {
  // A draft outlasts a seal, after which the new shares are needed most.
  const [shown, setShown] = useDraft<UpdateRekeyResponse | undefined>(`rekey ${target}`, () => undefined);
  const [request, setRequest] = useState<{ target: RekeyTarget; share: Uint8Array; nonce: string }>();
  const activation = useAction();

  const outcome = shown && { response: { data: toFields(shown) }, parameters: [], text: "" };
  const uncopied = useSecretsGuard(outcome ? secretsOf(operation, outcome) : []);

  // An effect runs after the browser has painted the shares.
  useEffect(() => {
    if (!shown?.prepared || !request) return;

    activation.run(async () => {
      const { inDoubt } = await client(KeyService).updateRekey(request);
      setShown({ ...shown, prepared: false, inDoubt });
      setRequest(undefined);
    });
  }, [shown]);

  async function send({ key = "", nonce = "" }: Data) {
    if (activation.busy) throw new ApiError("invalid", "Nothing was sent. The new key shares are being activated.");

    const submitted = { target, share: decodeShare(plainText(key).trim()), nonce: plainText(nonce).trim() };
    const response = await client(KeyService).updateRekey({ ...submitted, prepare: true });
    setRequest(submitted);
    setShown(response);

    return { response: {}, text: "" };
  }

  const hasShares = shown !== undefined && shown.shares.length > 0;
  return (
    <div class="task">
      <OperationForm
        backend={backend}
        operation={operation}
        parameters={[]}
        submit="Write"
        send={send}
        command={() => cli("operator rekey", target === RekeyTarget.RECOVERY ? { target: "recovery" } : {})}
        onDone={() => undefined}
      >
        <p class="muted">
          <Help text={operation.summary} />
        </p>
      </OperationForm>
      {outcome && (
        <div class="stack">
          {shown.prepared && <ErrorNotice error={activation.error} />}
          {shown.prepared ? (
            <Notice tone="warning">The new shares may not be in effect yet. {KEEP_BOTH}</Notice>
          ) : shown.inDoubt ? (
            <Notice tone="warning">The active node failed during the rekey. {KEEP_BOTH}</Notice>
          ) : (
            hasShares &&
            !shown.status?.verificationRequired && <Notice tone="success">The new shares are in effect.</Notice>
          )}
          <Result backend={backend} operation={operation} outcome={outcome} uncopied={uncopied} />
        </div>
      )}
    </div>
  );
}
