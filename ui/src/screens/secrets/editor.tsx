// Creates and edits a secret. Every save is reviewed as a diff, and uses check-and-set.
import { useRef, useState } from "preact/hooks";
import { confirmBlindWrite, loadCan } from "../../api/capabilities";
import { ApiError } from "../../api/errors";
import { Button, Form, TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { Card, Page } from "../../components/page";
import { ErrorNotice, InView, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { CliCommand } from "../../components/values";
import { cli } from "../../lib/command";
import { handOver, useDraft } from "../../lib/drafts";
import { useUnsavedWarning } from "../../lib/guard";
import { useAction, useLoad } from "../../lib/hooks";
import { navigate } from "../../lib/router";
import { Conflict } from "./conflict";
import { Diff } from "./diff";
import { DraftRows, enterMovesOn } from "./draft-rows";
import { blankDraft, type Draft, draftProblem, type Fields, fromDrafts, sameFields, toDraft } from "./fields";
import { type KvPath, type Metadata, nameProblem, sameState, type Secret, writeSecret } from "./kv";
import { readMountLimit, RetentionNotice } from "./retention";

const putCommand = (path: KvPath, version: number | undefined, patches = false) =>
  cli(
    patches ? "kv patch" : "kv put",
    { cas: path.versioned && version },
    path.full,
    patches ? "@changes.json" : "@secret.json",
  );
const draftKey = (path: KvPath) => `secret ${path.full}`;
const isConflict = (error: unknown) => error instanceof ApiError && error.reason === "CAS_MISMATCH";
const toDrafts = (fields?: Fields) => (fields?.size ? [...fields].map(toDraft) : [blankDraft()]);
const isValid = (drafts: Draft[]) => !drafts.some((draft) => draftProblem(draft, drafts));

export function NewSecret({ folder }: { folder: KvPath }) {
  const [{ name, drafts }, setState] = useDraft(`new secret ${folder.full}`, () => ({ name: "", drafts: toDrafts() }));
  const action = useAction([name]);
  const path = folder.child(name);
  const fields = fromDrafts(drafts);
  const problem = nameProblem(name);
  useUnsavedWarning(name !== "" || fields.size > 0);
  const create = async () => {
    const blind = !path.versioned && !(await loadCan([path.full]))(path.full, "read");
    if (blind) await confirmBlindWrite(path.full);
    await writeSecret(path, fields, blind ? undefined : { version: 0 }).catch((error: unknown) => {
      throw isConflict(error) ? new ApiError("invalid", `${path.full} already exists. Open it to change it.`) : error;
    });
    toast(`${blind ? "Saved" : "Created"} ${path.full}`);
    navigate(path.href(), { replace: true });
  };
  const valid = !problem && isValid(drafts);
  return (
    <Page title="New secret" crumbs={folder.child("new").crumbs()}>
      <Form onSubmit={() => valid && action.run(create)}>
        <div class="narrow" onKeyDown={enterMovesOn}>
          <TextField
            label="Name"
            hint={`Under ${folder.full}. Slashes create folders.`}
            error={problem}
            value={name}
            onInput={(changed) => setState({ name: changed, drafts })}
            checkSpaces
            required
            autofocus
          />
        </div>
        {/* The page closes after the request, and would lose what is typed meanwhile. */}
        <div inert={action.busy}>
          <Card title="Fields">
            <DraftRows drafts={drafts} onChange={(changed) => setState({ name, drafts: changed })} />
          </Card>
        </div>
        <ErrorNotice error={action.error} />
        <div class="row">
          <Button submit variant="primary" busy={action.busy} disabled={!valid}>
            Create secret
          </Button>
          <Button href={folder.href()}>Cancel</Button>
        </div>
        <CliCommand command={putCommand(name ? path : folder.child("NAME"), 0)} />
      </Form>
    </Page>
  );
}

/** Names the versions that a save removes, if the token can find out. */
function RemovedVersions({ path, metadata }: { path: KvPath; metadata: Metadata }) {
  const limit = useLoad((signal) => readMountLimit(path, signal), []).data;

  return typeof limit === "number" ? <RetentionNotice metadata={metadata} mountLimit={limit} /> : null;
}

interface EditorProps {
  path: KvPath;
  /** The secret's current state, which changes while the editor is open if someone else saves. */
  latest: Secret;
  metadata?: Metadata;
  renamedTo?: KvPath;
  mayRead: boolean;
  /** Whether to send only the changes, which needs `patch` instead of `update`. */
  patches: boolean;
  reload: () => void;
}

export function Editor({ path, latest, metadata, renamedTo, mayRead, patches, reload }: EditorProps) {
  const [{ base, drafts }, setState] = useDraft(draftKey(path), () => ({
    base: latest,
    drafts: toDrafts(latest.fields),
  }));
  const [step, setStep] = useState<"editing" | "reviewing" | "saving">("editing");
  // A rename from before the base was read concerns another secret.
  const [settledRename, setSettledRename] = useState(renamedTo);
  const fields = fromDrafts(drafts);
  const changed = !sameFields(base.fields, fields);
  const isStale = useRef(false);
  isStale.current = !sameState(base, latest);
  // While saving, the watch may report the editor's own write.
  const outdated = step !== "saving" && isStale.current;
  // A save can be applied although its response is lost.
  const isStored =
    outdated && changed && isValid(drafts) && latest.fields !== undefined && sameFields(latest.fields, fields);
  useUnsavedWarning((changed || !isValid(drafts)) && !isStored);
  // A token that can read neither data nor metadata knows no version to check.
  const expected = mayRead || base.version > 0 ? base : undefined;
  const rebase = (onto?: Fields) => {
    setState({ base: latest, drafts: toDrafts(onto) });
    setSettledRename(renamedTo);
    setStep("editing");
  };
  const follow = (destination: KvPath) => {
    handOver(draftKey(destination), { base, drafts });
    navigate(destination.href({ tab: "edit" }), { replace: true });
  };
  const save = async () => {
    setStep("saving");
    try {
      await writeSecret(path, fields, expected, patches ? "PATCH" : "POST");
    } catch (error) {
      // The editor then shows what is stored, which says more than the error.
      if (isStale.current) return;
      setStep("reviewing");
      throw error;
    } finally {
      reload();
    }
    toast(path.versioned && expected ? `Saved version ${expected.version + 1}` : "Saved");
    navigate(path.href(), { replace: true });
  };
  const ready = changed && isValid(drafts) && !outdated;
  return (
    <div class="stack">
      {!mayRead && patches && (
        <Notice>Your token cannot read this secret. Saving sets the fields below, and keeps the others.</Notice>
      )}
      {!mayRead && !patches && (
        <Notice tone="warning">
          Your token cannot read this secret. Saving replaces all of its fields
          {!expected && ", including anyone else's recent changes"}.
        </Notice>
      )}
      <Card title={base.fields && path.versioned ? `Editing version ${base.version}` : "Fields"}>
        <DraftRows drafts={drafts} onChange={(changed) => setState({ base, drafts: changed })} />
      </Card>
      {isStored && (
        <InView>
          <Notice tone="success" actions={<Button href={path.href()}>Close the editor</Button>}>
            {path.versioned ? `Version ${latest.version}` : "The secret"} has your changes, so nothing is left to save.
          </Notice>
        </InView>
      )}
      {outdated && !isStored && (
        <Conflict
          path={path}
          base={base}
          latest={latest}
          mine={fields}
          mayRead={mayRead}
          isValid={isValid(drafts)}
          renamedTo={renamedTo === settledRename ? undefined : renamedTo}
          onRebase={rebase}
          onFollow={follow}
        />
      )}
      <div class="row">
        <Button variant="primary" disabled={!ready} onClick={() => setStep("reviewing")}>
          Review changes
        </Button>
        <Button href={path.href()}>Cancel</Button>
      </div>
      {step !== "editing" && !outdated && (
        <ConfirmDialog
          wide
          title={`Save ${path.title}?`}
          action="Save"
          command={putCommand(path, expected?.version, patches)}
          run={save}
          onClose={() => setStep("editing")}
        >
          <Diff before={base.fields} after={fields} labels={["Before", "After"]} />
          {metadata && <RemovedVersions path={path} metadata={metadata} />}
          {!path.versioned && <Notice>This mount keeps no history, so the previous values are lost.</Notice>}
        </ConfirmDialog>
      )}
    </div>
  );
}
