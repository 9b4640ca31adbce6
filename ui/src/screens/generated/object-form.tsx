// Reads a stored object, and edits it.
import { ApiError, orElse, toApiError } from "../../api/errors";
import { read } from "../../api/http";
import { Async, Notice } from "../../components/states";
import { useLoad } from "../../lib/hooks";
import { navigate } from "../../lib/router";
import type { Backend } from "./backend";
import { type Data, toWriteShape } from "./edits";
import { type Outcome, reportSaved } from "./execute";
import type { Operation } from "./openapi";
import { OperationForm } from "./operation-form";

/** Reads an object in the shape of its write's fields. Returns undefined if it does not exist. */
export async function readObject(
  path: string,
  writer: Operation | undefined,
  signal?: AbortSignal,
): Promise<Data | undefined> {
  try {
    return toWriteShape(await read(path, { signal }), writer);
  } catch (cause) {
    const { kind, message } = toApiError(cause);
    if (kind === "not-found" || (kind === "invalid" && message === writer?.object?.absentError)) return undefined;
    throw cause;
  }
}

/** A mount returns the members of `user_lockout_config` at the top level, with a prefix. */
function nestLockout(data: Data | undefined): Data | undefined {
  const members = Object.entries(data ?? {}).flatMap(([key, value]) =>
    key.startsWith("user_lockout_") ? [[key.slice("user_".length), value] as const] : [],
  );
  return members.length > 0 ? { ...data, user_lockout_config: Object.fromEntries(members) } : data;
}

interface Props {
  backend: Backend;
  writer: Operation;
  /** The values of the writer's parameters. */
  values: string[];
  /** The API path that returns the object. */
  readPath: string;
  /** Whether saving resets the omitted fields. By default, as the server declares it. */
  replaces?: boolean;
  /** Whether saving may create the object. */
  creates?: boolean;
  first?: string;
  /** The report of a successful save. */
  success: string;
  /** Where saving and canceling lead. */
  back: string;
}

export function ObjectForm({
  backend,
  writer,
  values,
  readPath,
  replaces = writer.object?.replaces ?? false,
  creates,
  first,
  success,
  back,
}: Props) {
  const reread = async (signal?: AbortSignal) => nestLockout(await readObject(readPath, writer, signal));
  const state = useLoad(
    async (signal) => {
      backend.checkParameters(writer, values);

      const readable = reread(signal).then((current) => ({ current, isDenied: false }));
      const stored = await orElse(readable, { current: undefined, isDenied: true }, "denied");
      if (!stored.current && !stored.isDenied && !creates)
        throw new ApiError("not-found", "Nothing exists at this path.");

      return stored;
    },
    [readPath],
  );
  const saved = (outcome: Outcome) => {
    reportSaved(outcome, success);
    navigate(back, { replace: true });
  };
  return (
    <Async state={state}>
      {({ current, isDenied }) => (
        <div class="narrow stack">
          {isDenied && (
            <Notice tone="warning">
              Your token cannot read the stored values.{" "}
              {replaces ? "Saving replaces all of them." : "Each field that you fill in replaces its stored value."}
            </Notice>
          )}
          <OperationForm
            backend={backend}
            operation={writer}
            parameters={values}
            first={first}
            target={{ current, reread: isDenied ? undefined : reread, replaces }}
            submit="Save"
            cancel={back}
            onDone={saved}
          />
        </div>
      )}
    </Async>
  );
}
