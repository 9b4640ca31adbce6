// Creates a token after a preview of its policies and expiry, and shows it once.
import { useCan } from "../../api/capabilities";
import { Badge, Button, Checkbox, Form, TextField } from "../../components/controls";
import { CloseButton, Dialog } from "../../components/dialog";
import { Async, ErrorNotice, Notice } from "../../components/states";
import { CliCommand, Countdown, Facts, SecretValue } from "../../components/values";
import { cli } from "../../lib/command";
import { useDraft } from "../../lib/drafts";
import { formatDuration } from "../../lib/format";
import { useUnsavedWarning, useUncopied } from "../../lib/guard";
import { useAction, useLoad, useNow, useResult } from "../../lib/hooks";
import { sameJson } from "../../lib/merge";
import { splitNames } from "../policies/model";
import {
  CREATE_PATH,
  type CreatedToken,
  createToken,
  type Creator,
  inheritsPolicies,
  loadCreator,
  ORPHAN_PATH,
  parentExpiry,
  predict,
  type Prediction,
  type TokenInput,
} from "./creation";
import { policyFacts } from "./facts";

const DISCARD_QUESTION = "The token cannot be shown again. Discard it?";

const badges = (names: readonly string[]) => (
  <span class="row">
    {names.map((name) => (
      <Badge key={name} tone={name === "root" ? "danger" : undefined}>
        {name}
      </Badge>
    ))}
  </span>
);

function WithParent({ until }: { until: number }) {
  return (
    <>
      <Countdown until={until} />, with your token, unless that is renewed
    </>
  );
}

interface PreviewProps {
  prediction: Prediction;
  creator: Creator;
  input: TokenInput;
}

function PredictedExpiry({ prediction: { seconds, needsTtl }, creator, input }: PreviewProps) {
  const now = useNow();
  const limit = parentExpiry(creator, input.orphan);

  if (needsTtl) return <>Enter a TTL. Your token expires, so it cannot create one that never does.</>;
  if (seconds === undefined) return <span class="muted">Unknown{input.ttl.trim() === "" && " default TTL"}</span>;
  if (limit !== undefined && limit < now + seconds * 1000) return <WithParent until={limit} />;
  if (seconds === Infinity) return <Badge tone="danger">Never</Badge>;

  const isCertain = creator.maxSeconds !== undefined && (input.orphan || creator.token !== undefined);
  return <>{`${isCertain ? "" : "At most "}${formatDuration(seconds)}`}</>;
}

function Preview(props: PreviewProps) {
  const { access, mayBeUnconfined } = props.prediction;

  return (
    <section aria-label="The new token">
      <h3>The new token</h3>
      <Facts
        facts={[
          ...(access ? policyFacts(access, badges) : [["Policies", "Those of your token"] as const]),
          ["Expires in", <PredictedExpiry {...props} />],
        ]}
      />
      {mayBeUnconfined && (
        <Notice tone="warning">
          {props.creator.canConfine === undefined
            ? "The cluster version could not be read. Below version 10, the token also gets"
            : "The cluster version is below 10, so the token also gets"}{" "}
          any policies of your entity and its groups.
        </Notice>
      )}
    </section>
  );
}

function Result({ created, creator, onClose }: { created: CreatedToken; creator: Creator; onClose: () => void }) {
  const uncopied = useUncopied([created.token]);
  const limit = parentExpiry(creator, created.orphan);
  const expiry =
    limit !== undefined && limit < (created.expiresAt ?? Infinity) ? (
      <WithParent until={limit} />
    ) : (
      <>
        <Countdown until={created.expiresAt} />
        {!created.orphan && !creator.token && ", or with your token"}
      </>
    );

  return (
    <Dialog title="Token created" unsaved={uncopied && DISCARD_QUESTION} onClose={onClose}>
      <p>Copy the token now. It cannot be shown again.</p>
      <Facts
        facts={[
          ["Token", <SecretValue name="token" value={created.token} />],
          ["Accessor", <code>{created.accessor}</code>],
          ...policyFacts(created.access, badges),
          ["Expires in", expiry],
        ]}
      />
      <div class="row end">
        <CloseButton primary>Done</CloseButton>
      </div>
    </Dialog>
  );
}

function Fields({ input, onInput }: { input: TokenInput; onInput: (input: TokenInput) => void }) {
  const can = useCan([ORPHAN_PATH]);
  const inheritance = inheritsPolicies()
    ? "If empty, the token gets your token's policies."
    : "The token inherits none of your policies, because they belong to another namespace.";

  return (
    <>
      <TextField label="Name" value={input.name} onInput={(name) => onInput({ ...input, name })} autofocus />
      <TextField
        label="Policies"
        hint={`Separated by commas. ${inheritance}`}
        value={input.policies}
        onInput={(policies) => onInput({ ...input, policies })}
      />
      <Checkbox
        label="Include the default policy"
        hint="It lets the token look itself up, renew itself and revoke itself."
        checked={input.withDefault}
        onChange={(withDefault) => onInput({ ...input, withDefault })}
      />
      <TextField
        label="TTL"
        hint="Such as 20m, 8h or 30d. If empty, the server's default applies, but a root token never expires."
        value={input.ttl}
        onInput={(ttl) => onInput({ ...input, ttl })}
      />
      {can(ORPHAN_PATH, "update") && (
        <Checkbox
          label="Orphan"
          hint="Otherwise the token is valid only as long as yours is."
          checked={input.orphan}
          onChange={(orphan) => onInput({ ...input, orphan })}
        />
      )}
    </>
  );
}

/** Returns the choices that the user must make before the token is created. */
function risksOf(prediction?: Prediction): [label: string, hint: string][] {
  const risks: [string, string][] = [];
  if (prediction?.root) risks.push(["Create a root token", "It can do anything, and no policy can restrict it."]);
  if (prediction?.seconds === Infinity && !prediction.needsTtl)
    risks.push(["Let it never expire", "It works until someone revokes it."]);

  return risks;
}

interface CreateProps {
  /** The policy to fill in. */
  policy?: string;
  onCreated?: () => void;
}

function CreateDialog({
  policy = "",
  orphan,
  onCreated,
  onClose,
}: CreateProps & { orphan: boolean; onClose: () => void }) {
  const initial: TokenInput = { name: "", policies: policy, withDefault: true, ttl: "1h", orphan };
  const [input, setInput] = useDraft("new token", () => initial);
  const [result, setResult] = useDraft<{ created: CreatedToken; creator: Creator } | undefined>(
    "created token",
    () => undefined,
  );
  const state = useLoad(loadCreator, []);
  const task = useAction([input]);
  useUnsavedWarning(task.busy, "A token is being created, and it cannot be shown later. Discard it?");

  const creator = state.data;
  const prediction = creator && predict(input, creator);
  const risks = risksOf(prediction);
  const [accepted = [], setAccepted] = useResult<string[]>([risks.join()]);
  const blocked = !creator || prediction?.needsTtl === true || risks.some(([label]) => !accepted.includes(label));

  const create = async (known: Creator) => {
    setResult({ created: await createToken(input, known), creator: known });
    onCreated?.();
  };
  if (result) return <Result {...result} onClose={onClose} />;

  const command = cli("token create", {
    "display-name": input.name,
    ttl: input.ttl.trim(),
    orphan: input.orphan,
    "no-default-policy": !input.withDefault,
    policy: splitNames(input.policies),
  });
  return (
    <Dialog title="Create a token" unsaved={!sameJson(input, initial)} busy={task.busy} onClose={onClose}>
      <Form onSubmit={() => blocked || task.run(() => create(creator))}>
        <Fields input={input} onInput={setInput} />
        <Async state={state}>
          {(known) => prediction && <Preview prediction={prediction} creator={known} input={input} />}
        </Async>
        {risks.length > 0 && (
          <Notice tone="warning">
            <div class="stack">
              {risks.map(([label, hint]) => (
                <Checkbox
                  key={label}
                  label={label}
                  hint={hint}
                  checked={accepted.includes(label)}
                  onChange={(checked) =>
                    setAccepted(checked ? [...accepted, label] : accepted.filter((each) => each !== label))
                  }
                />
              ))}
            </div>
          </Notice>
        )}
        <CliCommand command={command} />
        <ErrorNotice error={task.error} />
        <div class="row end">
          <CloseButton>Cancel</CloseButton>
          <Button submit variant="primary" busy={task.busy} disabled={blocked}>
            Create
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}

/** Renders nothing unless the session's token may create tokens in this namespace. */
export function CreateTokenButton(props: CreateProps) {
  const can = useCan([CREATE_PATH, ORPHAN_PATH]);
  const [open, setOpen] = useDraft<true | undefined>("token dialog", () => undefined);
  const allows = (path: string) => can(path, "update") && (inheritsPolicies() || can(path, "sudo"));
  if (!allows(CREATE_PATH) && !allows(ORPHAN_PATH)) return null;

  return (
    <>
      <Button variant="primary" icon="plus" onClick={() => setOpen(true)}>
        Create token
      </Button>
      {open && <CreateDialog {...props} orphan={!allows(CREATE_PATH)} onClose={() => setOpen(undefined)} />}
    </>
  );
}
