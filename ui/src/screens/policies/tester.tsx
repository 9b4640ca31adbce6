// Tests paths against the text in the editor, whether or not it is saved.
import { useCan } from "../../api/capabilities";
import { SelectField, TextField } from "../../components/controls";
import { Card } from "../../components/page";
import { ErrorNotice } from "../../components/states";
import type { DecidingRule } from "../../gen/tenure/v1/policy_pb";
import { checkAccessor } from "../tokens/pasted";
import { Decisions } from "./decisions";
import { type Draft, hasSameContent, lineOfRule, policies, policyPath, splitNames, splitPaths } from "./model";
import { useLoadWhileTyping } from "./typing";

const ACCESSOR_PATH = "sys/capabilities-accessor";

export const NO_TESTS = { paths: "", mode: "alone", others: "default", accessor: "" };

export function DraftTester({
  form,
  setForm,
  draft,
  editable,
  saved,
  onSelectLine,
}: {
  form: typeof NO_TESTS;
  setForm: (form: typeof NO_TESTS) => void;
  draft: Draft;
  editable: boolean;
  saved?: Draft;
  onSelectLine: (line: number) => void;
}) {
  const can = useCan([ACCESSOR_PATH, policyPath("default")]);
  const request = {
    paths: splitPaths(form.paths),
    otherPolicies: form.mode === "policies" ? splitNames(form.others) : [],
    accessor: form.mode === "token" ? form.accessor.trim() : "",
  };
  const result = useLoadWhileTyping(
    async (signal) => {
      if (request.paths.length === 0 || (form.mode === "token" && request.accessor === "")) return { after: undefined };
      if (request.accessor) checkAccessor(request.accessor);

      const check = (policy: Draft) => policies.checkPolicy({ ...policy, ...request }, { signal });
      return {
        after: await check(draft),
        before: saved && !hasSameContent(draft, saved) ? await check(saved) : undefined,
      };
    },
    [JSON.stringify([draft, request]), saved],
  );
  const { after, before } = result.data ?? {};
  const modes: [string, string][] = [["alone", "Nothing else"]];
  if (can(policyPath("default"), "read")) modes.push(["policies", "Other policies"]);
  if (editable && can(ACCESSOR_PATH, "update")) modes.push(["token", "A token's policies and entity"]);
  const locate = (rule: DecidingRule) => {
    const line =
      rule.path !== "" && rule.policies.includes(draft.name.toLowerCase())
        ? lineOfRule(draft.policy, rule.path)
        : undefined;
    return (
      line && (
        <button type="button" class="line-link" onClick={() => onSelectLine(line)}>
          Line {line}
        </button>
      )
    );
  };
  return (
    <Card title="Test this text">
      <TextField
        label="Paths"
        hint="One per line. End a path with a slash to test listing it."
        placeholder="secret/data/team/database"
        rows={3}
        value={form.paths}
        onInput={(paths) => setForm({ ...form, paths })}
      />
      <SelectField
        label="Combined with"
        hint={
          form.mode !== "token" && draft.policy.includes("{{")
            ? "Templated rules apply only when you test with a token."
            : undefined
        }
        options={modes}
        value={form.mode}
        onInput={(mode) => setForm({ ...form, mode })}
      />
      {form.mode === "policies" && (
        <TextField
          label="Other policies"
          hint="Separated by commas."
          value={form.others}
          onInput={(others) => setForm({ ...form, others })}
        />
      )}
      {form.mode === "token" && (
        <TextField label="Accessor" value={form.accessor} onInput={(accessor) => setForm({ ...form, accessor })} />
      )}
      <ErrorNotice error={result.error} />
      {after?.error && <p class="muted">Correct the policy's error to see results.</p>}
      {after && !after.error && (
        <Decisions stale={result.stale} entries={after.paths} before={before?.paths} locate={locate} />
      )}
    </Card>
  );
}
