// Creates, edits and deletes a policy. The server checks the text as it is typed.
import { useId, useRef, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { ApiError, orElse } from "../../api/errors";
import { localPolicies, tokenInfo } from "../../api/token";
import { Changes } from "../../components/changes";
import { Badge, Button, Checkbox, TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { LIFT_ACTION, LiftedNotice, type LiftedRestriction } from "../../components/lifted-notice";
import { Page } from "../../components/page";
import { Async, Empty, ErrorNotice, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import type { PolicyDiagnostic } from "../../gen/tenure/v1/policy_pb";
import { cli } from "../../lib/command";
import { handOver, useDraft } from "../../lib/drafts";
import { useUnsavedWarning } from "../../lib/guard";
import { useAction, useLoad } from "../../lib/hooks";
import { sameJson } from "../../lib/merge";
import { href, navigate } from "../../lib/router";
import { SLASHES_LIFTED, WILDCARDS_LIFTED } from "../generated/restrictions";
import { CREATE_PATH as TOKEN_CREATE_PATH } from "../tokens/creation";
import { LIST_PATH as TOKEN_LIST_PATH } from "../tokens/model";
import { DeletePolicy } from "./delete";
import { type Draft, FIXED_POLICIES, hasSameContent, policies, policyPath, readPolicy } from "./model";
import { selectLine, Source } from "./source";
import { DraftTester, NO_TESTS } from "./tester";
import { useLoadWhileTyping } from "./typing";

const CRUMBS = [["Policies", href("policies")]] as const;
const NEW_POLICY: Draft = {
  name: "",
  policy:
    'path "secret/data/team/*" {\n  capabilities = ["read"]\n}\n\npath "secret/metadata/team/*" {\n  capabilities = ["read", "list"]\n}\n',
  allowSlashesInIdentityTemplates: false,
  allowWildcardsInIdentityTemplates: false,
};

const TEMPLATE_OPTIONS = [
  { key: "allowSlashesInIdentityTemplates", label: "Slashes in identity values", consequence: SLASHES_LIFTED },
  { key: "allowWildcardsInIdentityTemplates", label: "Wildcards in identity values", consequence: WILDCARDS_LIFTED },
] as const;

function writeCommand(draft: Draft): string {
  const flags = {
    "allow-slashes-in-identity-templates": draft.allowSlashesInIdentityTemplates,
    "allow-wildcards-in-identity-templates": draft.allowWildcardsInIdentityTemplates,
  };
  return cli("policy write", flags, draft.name, "policy.hcl");
}

/** A stored policy that saving would replace unseen. */
interface Conflict {
  message: string;
  /** The stored text, if there is one that the token may read. */
  policy?: string;
}

/** Policies have no check-and-set, so the stored text is compared just before it is replaced. */
async function findConflict(draft: Draft, saved: Draft | undefined): Promise<Conflict | undefined> {
  const stored = await orElse(orElse(readPolicy(draft.name), undefined, "not-found"), null, "denied");
  if (stored === null)
    return { message: "Your token may not read this policy, so saving may replace one that exists." };
  if (!stored)
    return saved && { message: "Someone deleted this policy after you opened it. Saving restores its grants." };
  // An earlier save can have been applied although its response was lost.
  if (hasSameContent(stored, draft) || (saved && hasSameContent(stored, saved))) return undefined;
  return {
    message: saved ? "Someone changed this policy after you opened it." : "A policy with this name exists.",
    policy: stored.policy,
  };
}

/** Returns whether the change may take away the user's own permission to edit this policy. */
async function mayLockOut(draft: Draft, saved: Draft | undefined): Promise<boolean> {
  const held = localPolicies(tokenInfo.value);
  if (!saved || !held.includes(saved.name) || held.includes("root")) return false;
  const decide = async (version: Draft) =>
    (await orElse(policies.checkPolicy({ ...version, paths: [policyPath(saved.name)] }), undefined, "denied"))
      ?.paths[0];
  const [before, after] = await Promise.all([decide(saved), decide(draft)]);
  if (!before || !after || after.capabilities.includes("update")) return false;
  return before.rule?.path !== after.rule?.path || before.capabilities.join() !== after.capabilities.join();
}

/** The reasons to ask before saving. */
interface Risks {
  conflict?: Conflict;
  locksOut: boolean;
  lifted: LiftedRestriction[];
}

/** Saves the policy, unless that has other risks than the `accepted` ones. Returns those risks. */
async function savePolicy(draft: Draft, saved: Draft | undefined, accepted?: Risks): Promise<Risks | undefined> {
  const lifted = TEMPLATE_OPTIONS.filter(({ key }) => saved && !saved[key] && draft[key]);
  const risks = { lifted, locksOut: await mayLockOut(draft, saved), conflict: await findConflict(draft, saved) };
  if ((risks.conflict || risks.locksOut || lifted.length > 0) && !sameJson(risks, accepted)) return risks;
  await policies.writePolicy(draft);
  toast(`Saved ${draft.name}.`);
  return undefined;
}

function RiskDialog({
  draft,
  risks: { conflict, locksOut, lifted },
  ...dialog
}: {
  draft: Draft;
  risks: Risks;
  run: () => Promise<void>;
  onClose: () => void;
}) {
  return (
    <ConfirmDialog
      {...dialog}
      danger
      title={`Save ${draft.name}?`}
      action={conflict ? "Overwrite" : locksOut ? "Save anyway" : LIFT_ACTION}
      command={writeCommand(draft)}
    >
      <LiftedNotice lifted={lifted} />
      {conflict && <p>{conflict.message}</p>}
      {conflict?.policy !== undefined && (
        <textarea aria-label="The stored policy" rows={8} readOnly value={conflict.policy} />
      )}
      {locksOut && (
        <Notice tone="warning">
          Your own token has this policy. After this change, you may be unable to edit it again.
        </Notice>
      )}
    </ConfirmDialog>
  );
}

function Diagnostic({
  diagnostic: { message, line, column },
  tone,
  onSelect,
}: {
  diagnostic: PolicyDiagnostic;
  tone: "danger" | "warning";
  onSelect: (line: number, column?: number) => void;
}) {
  return (
    <Notice
      tone={tone}
      actions={line !== undefined && <Button onClick={() => onSelect(line, column)}>Go to line {line}</Button>}
    >
      {message}
    </Notice>
  );
}

function PolicyChanges({ saved, draft }: { saved: Draft; draft: Draft }) {
  const changes = [
    { label: "Rules", before: saved.policy, after: draft.policy },
    ...TEMPLATE_OPTIONS.map(({ key, label }) => ({ label, before: saved[key], after: draft[key] })),
  ];
  return <Changes title="Your changes" changes={changes.filter(({ before, after }) => before !== after)} />;
}

const draftKey = (name = "") => `policy ${name}`;
const testsKey = (name = "") => `tests of policy ${name}`;

function Editor({ stored }: { stored?: Draft }) {
  // A restored draft keeps the text that it started from, so that a change in the meantime is a conflict.
  const [{ saved, draft }, setState] = useDraft(draftKey(stored?.name), () => ({
    saved: stored,
    draft: stored ?? NEW_POLICY,
  }));
  const setDraft = (changed: Draft) => setState({ saved, draft: changed });
  const [tests, setTests] = useDraft(testsKey(stored?.name), () => NO_TESTS);
  const [risks, setRisks] = useState<Risks>();
  const saving = useAction([draft.name]);
  const [textarea, statusId] = [useRef<HTMLTextAreaElement>(null), useId()];
  const path = policyPath(saved?.name ?? "");
  const can = useCan([path, TOKEN_LIST_PATH, TOKEN_CREATE_PATH]);
  const fixed = FIXED_POLICIES.includes(saved?.name ?? "");
  const editable = !saved || (!fixed && can(path, "update"));
  const dirty = !hasSameContent(draft, saved ?? NEW_POLICY);
  useUnsavedWarning(dirty || (!saved && draft.name !== ""));
  // The server rejects a draft with no name, or with the name of a fixed policy.
  const named = { ...draft, name: (!fixed && draft.name.trim()) || "draft" };
  const check = useLoadWhileTyping((signal) => policies.checkPolicy(named, { signal }), [draft]);
  const { error, warnings = [] } = check.data ?? {};
  const marks = [
    ...warnings.map(({ line }) => ({ line, tone: "warning" as const })),
    { line: error?.line, tone: "danger" as const },
  ];
  const select = (line: number, column?: number) => selectLine(textarea.current, line, column);
  // The user can keep typing during a save.
  const typed = useRef({ draft, tests });
  typed.current = { draft, tests };
  const openCreated = () => {
    const name = named.name.toLowerCase();
    if (!hasSameContent(typed.current.draft, named))
      handOver(draftKey(name), { saved: { ...named, name }, draft: { ...typed.current.draft, name } });
    if (typed.current.tests !== NO_TESTS) handOver(testsKey(name), typed.current.tests);
    navigate(href("policies", name), { replace: true });
  };
  const save = async () => {
    const found = await savePolicy(named, saved, risks);
    if (!found) return saved ? setState({ saved: named, draft: typed.current.draft }) : openCreated();
    setRisks(found);
    if (risks) throw new ApiError("invalid", "The policy has changed again. Nothing was saved.");
  };
  return (
    <Page
      title={saved?.name ?? "New policy"}
      crumbs={CRUMBS}
      badges={
        saved && dirty ? <Badge tone="warning">Unsaved</Badge> : can.ready && !editable && <Badge>Read-only</Badge>
      }
      commands={[
        saved !== undefined && ["Read the policy", cli("policy read", {}, saved.name)],
        editable && ["Write it from a file", writeCommand(named)],
      ]}
      actions={
        <>
          {saved && (can(TOKEN_LIST_PATH, "sudo") || can(TOKEN_CREATE_PATH, "update")) && (
            <Button href={href("tokens", "", { policy: saved.name })}>Tokens</Button>
          )}
          {saved && <DeletePolicy name={saved.name} />}
          {editable && (
            <Button
              variant="primary"
              disabled={(saved ? !dirty : draft.name.trim() === "") || (error !== undefined && !check.stale)}
              busy={saving.busy}
              onClick={() => saving.run(save)}
            >
              Save
            </Button>
          )}
        </>
      }
    >
      <div class="policy-editor">
        <div class="stack">
          <ErrorNotice error={saving.error} />
          {!saved && (
            <TextField label="Name" value={draft.name} onInput={(name) => setDraft({ ...draft, name })} autofocus />
          )}
          <Source
            value={draft.policy}
            onInput={editable ? (policy) => setDraft({ ...draft, policy }) : undefined}
            marks={marks.flatMap(({ line, tone }) => (line === undefined ? [] : [{ line, tone }]))}
            describedBy={statusId}
            textarea={textarea}
          />
          <div id={statusId} class="stack">
            {error && <Diagnostic diagnostic={error} tone="danger" onSelect={select} />}
            {warnings.slice(0, 20).map((warning) => (
              <Diagnostic key={warning.message} diagnostic={warning} tone="warning" onSelect={select} />
            ))}
            {check.error && <Notice tone="warning">The policy could not be checked: {check.error.message}</Notice>}
            {!error && !check.error && (
              <div class="hint" role="status">
                {check.stale ? "Checking…" : "The policy is valid."}
              </div>
            )}
          </div>
          {editable && draft.policy.includes("{{") && (
            <>
              <Checkbox
                label="Let identity values contain slashes"
                checked={draft.allowSlashesInIdentityTemplates}
                onChange={(value) => setDraft({ ...draft, allowSlashesInIdentityTemplates: value })}
              />
              <Checkbox
                label="Let * and + in identity values act as wildcards"
                checked={draft.allowWildcardsInIdentityTemplates}
                onChange={(value) => setDraft({ ...draft, allowWildcardsInIdentityTemplates: value })}
              />
            </>
          )}
          {saved && <PolicyChanges saved={saved} draft={draft} />}
        </div>
        <DraftTester
          form={tests}
          setForm={setTests}
          draft={named}
          editable={editable}
          saved={fixed ? undefined : saved}
          onSelectLine={select}
        />
      </div>
      {risks && <RiskDialog draft={named} risks={risks} run={save} onClose={() => setRisks(undefined)} />}
    </Page>
  );
}

export function NewPolicy() {
  return <Editor />;
}

export function EditPolicy({ name }: { name: string }) {
  const state = useLoad((signal) => readPolicy(name, signal), [name]);
  if (state.data && state.data.name !== "root") return <Editor stored={state.data} />;
  return (
    <Page title={name} crumbs={CRUMBS} actions={state.error?.kind === "denied" && <DeletePolicy name={name} unread />}>
      <Async state={state}>
        {() => (
          <Empty icon="policy" title="The root policy allows everything">
            <p>It has no text, and cannot be changed.</p>
          </Empty>
        )}
      </Async>
    </Page>
  );
}
