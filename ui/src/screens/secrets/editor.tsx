// Creates and edits a secret. Every save is reviewed as a diff, and uses check-and-set.
import { useState } from "preact/hooks";
import { confirmBlindWrite, loadCan } from "../../api/capabilities";
import { ApiError } from "../../api/errors";
import { Button, Form, TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { Card, Page } from "../../components/page";
import { ErrorNotice, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { CliCommand } from "../../components/values";
import { cli } from "../../lib/command";
import { useDraft } from "../../lib/drafts";
import { useAction } from "../../lib/hooks";
import { navigate, useUnsavedWarning } from "../../lib/router";
import { Diff } from "./diff";
import { DraftRows, enterMovesOn } from "./draft-rows";
import {
  blankDraft,
  diffFields,
  type Draft,
  draftProblem,
  type Fields,
  fromDrafts,
  mergeFields,
  toDraft,
} from "./fields";
import { type KvPath, nameProblem, sameState, type Secret, writeSecret } from "./kv";

const putCommand = (path: KvPath, version: number | undefined, patches = false) =>
  cli(
    patches ? "kv patch" : "kv put",
    { cas: path.versioned && version },
    path.full,
    patches ? "@changes.json" : "@secret.json",
  );
const isConflict = (error: unknown) => error instanceof ApiError && error.reason === "CAS_MISMATCH";
const toDrafts = (fields?: Fields) => (fields?.size ? [...fields].map(toDraft) : [blankDraft()]);
const isValid = (drafts: Draft[]) => !drafts.some((draft) => draftProblem(draft, drafts));

export function NewSecret({ folder }: { folder: KvPath }) {
  const [{ name, drafts }, setState] = useDraft(`new secret ${folder.full}`, () => ({ name: "", drafts: toDrafts() }));
  const action = useAction();
  const path = folder.child(name);
  const fields = fromDrafts(drafts);
  const problem = nameProblem(name);
  useUnsavedWarning(fields.size > 0);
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
        <Card title="Fields">
          <DraftRows drafts={drafts} onChange={(changed) => setState({ name, drafts: changed })} />
        </Card>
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

interface EditorProps {
  path: KvPath;
  /** The secret's current state, which changes while the editor is open if someone else saves. */
  latest: Secret;
  mayRead: boolean;
  /** Whether to send only the changes, which needs `patch` instead of `update`. */
  patches: boolean;
  reload: () => void;
}

export function Editor({ path, latest, mayRead, patches, reload }: EditorProps) {
  const [{ base, drafts }, setState] = useDraft(`secret ${path.full}`, () => ({
    base: latest,
    drafts: toDrafts(latest.fields),
  }));
  const [step, setStep] = useState<"editing" | "reviewing" | "saving">("editing");
  const fields = fromDrafts(drafts);
  const changed = diffFields(base.fields, fields).some(({ change }) => change !== "same");
  useUnsavedWarning(changed);
  // While saving, the watch may report the editor's own write.
  const outdated = step !== "saving" && !sameState(base, latest);
  const { merged, overridden } = mergeFields(base.fields, fields, latest.fields ?? base.fields);
  // A token that can read neither data nor metadata knows no version to check.
  const expected = mayRead || base.version > 0 ? base : undefined;
  const rebase = (onto?: Fields) => {
    setState({ base: latest, drafts: toDrafts(onto) });
    setStep("editing");
  };
  const save = async () => {
    setStep("saving");
    try {
      await writeSecret(path, fields, expected, patches ? "PATCH" : "POST");
    } catch (error) {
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
      {outdated && (
        <Card title="Their changes">
          <Notice
            tone="warning"
            actions={
              <>
                <Button onClick={() => rebase(latest.fields)}>Discard mine</Button>
                <Button variant="primary" disabled={!isValid(drafts)} onClick={() => rebase(merged)}>
                  Merge my changes
                </Button>
              </>
            }
          >
            Someone else{" "}
            {mayRead && !latest.fields
              ? "deleted this secret"
              : path.versioned
                ? `saved version ${latest.version}`
                : "changed this secret"}{" "}
            while you were editing.
            {overridden.length > 0 && ` You both changed ${overridden.join(", ")}; merging keeps yours.`}
          </Notice>
          {mayRead && <Diff before={base.fields} after={latest.fields} labels={["When you started", "Now"]} />}
        </Card>
      )}
      <Card title={base.fields && path.versioned ? `Editing version ${base.version}` : "Fields"}>
        <DraftRows drafts={drafts} onChange={(changed) => setState({ base, drafts: changed })} />
      </Card>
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
          {!path.versioned && <Notice>This mount keeps no history, so the previous values are lost.</Notice>}
        </ConfirmDialog>
      )}
    </div>
  );
}
