// Explains why a token may or may not use a path, and lists the caller's own rules.
import { useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { policyScope } from "../../api/session";
import { TextField } from "../../components/controls";
import { Card } from "../../components/page";
import { Async, Empty, ErrorNotice } from "../../components/states";
import { Table } from "../../components/table";
import { CliCommand } from "../../components/values";
import { cli } from "../../lib/command";
import { useLoad } from "../../lib/hooks";
import { namespaceFlag, namespaceLabel, pageNamespace } from "../../lib/namespace";
import { setQuery } from "../../lib/router";
import { checkAccessor } from "../tokens/pasted";
import { Capabilities, Decisions } from "./decisions";
import { explainAccess, loadOwnRules, splitPaths } from "./model";
import { useLoadWhileTyping } from "./typing";

const ACCESSOR_PATH = "sys/capabilities-accessor";

function OwnRules() {
  const state = useLoad(loadOwnRules, []);
  const { namespace, prefix } = policyScope();
  return (
    <Card title={`Your token's rules${prefix && `, relative to ${namespaceLabel(namespace)}`}`} flush>
      <Async state={state}>
        {({ root, rules }) => (
          <Table
            label="Your token's rules"
            rows={rules}
            rowKey={(rule) => `${rule.path} ${rule.wildcard}`}
            columns={[
              { title: "Path", width: "55%", cell: ({ path }) => <code title={path}>{path}</code> },
              {
                title: "Capabilities",
                cell: ({ capabilities }) => (
                  <span title={capabilities.join(", ")}>
                    <Capabilities names={capabilities} />
                  </span>
                ),
              },
            ]}
            empty={
              <Empty icon="policy" title={root ? "A root token may do everything" : "Your policies have no rules"} />
            }
          />
        )}
      </Async>
    </Card>
  );
}

export function Access({ query }: { query: URLSearchParams }) {
  const can = useCan([ACCESSOR_PATH]);
  // What is typed here stays out of the URL and the command until the server has accepted it, because it may be a token.
  const [text, setText] = useState(query.get("paths") ?? "");
  const [typed, setTyped] = useState(query.get("accessor") ?? "");
  const paths = splitPaths(text);
  const result = useLoadWhileTyping(
    async (signal) => {
      const accessor = typed.trim();
      if (paths.length === 0) return { entries: [] };
      if (accessor) checkAccessor(accessor);

      const { namespace, prefix } = accessor ? { namespace: pageNamespace, prefix: "" } : policyScope();
      const tested = prefix ? paths.map((path) => prefix + path.replace(/^\/+/, "")) : paths;
      const entries = await explainAccess(tested, accessor, namespace, signal);
      if (!signal.aborted) setQuery({ accessor, paths: paths.filter((path) => path.includes("/")).join("\n") });
      // The command takes a first argument without a slash, or with a leading "@", for a token.
      const operands = tested.map((path) => (/^[^@].*\//.test(path) ? path : `/${path}`));
      const explain = entries.some((entry) => entry.rule?.policies.length);
      const flags = { namespace: namespaceFlag(namespace), accessor, explain };
      return { entries, command: cli("token capabilities", flags, ...operands) };
    },
    [paths.join("\n"), typed],
  );
  return (
    <>
      <Card title="Why is a path allowed or denied?">
        <div class="grid">
          <TextField
            label="Paths"
            hint="One per line. End a path with a slash to test listing it."
            placeholder="secret/data/team/database"
            rows={2}
            value={text}
            onInput={setText}
          />
          {can(ACCESSOR_PATH, "update") && (
            <TextField
              label="Accessor"
              hint="Leave it empty to test your own token."
              value={typed}
              onInput={setTyped}
            />
          )}
        </div>
        <ErrorNotice error={result.error} />
        {result.data?.command && (
          <>
            <Decisions stale={result.stale} entries={result.data.entries} />
            <CliCommand command={result.data.command} />
          </>
        )}
      </Card>
      {typed.trim() === "" && <OwnRules />}
    </>
  );
}
