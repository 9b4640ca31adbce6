// Compares the secrets of two folders. Only the names of differing keys are kept in memory.
import { useState } from "preact/hooks";
import { orElse } from "../../api/errors";
import { Badge, Button, Checkbox, Form, TextField, type Tone } from "../../components/controls";
import { Dialog } from "../../components/dialog";
import { Page } from "../../components/page";
import { Async, Empty, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { mapLimited } from "../../lib/async";
import { cli } from "../../lib/command";
import { compareText, plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { href, navigate, type Route, setQuery } from "../../lib/router";
import { Diff } from "./diff";
import { diffFields } from "./fields";
import { KvPath, readSecret } from "./kv";
import { findSecrets, listReachable, loadTerritory, type Territory } from "./reach";
import { SkippedNotice } from "./search";

/** Each comparison is two audited reads. Further secrets are compared when they are opened. */
const MAX_COMPARED_SECRETS = 500;

const OUTCOMES = {
  different: ["warning", "Different"],
  left: ["accent", "Only left"],
  right: ["accent", "Only right"],
  deleted: ["neutral", "Both deleted"],
  denied: ["neutral", "Not readable"],
  skipped: ["neutral", "Not compared"],
  same: ["success", "Identical"],
} satisfies Record<string, [Tone, string]>;

type Folders = readonly [KvPath, KvPath];

interface Row {
  name: string;
  outcome: keyof typeof OUTCOMES;
  keys?: string[];
}

const readBoth = ([left, right]: Folders, name: string, signal: AbortSignal) =>
  Promise.all([readSecret(left.child(name), undefined, signal), readSecret(right.child(name), undefined, signal)]);

async function compareSecret(folders: Folders, name: string, signal: AbortSignal): Promise<Row> {
  const pair = await orElse(readBoth(folders, name, signal), undefined, "denied");
  if (!pair) return { name, outcome: "denied" };
  const [{ fields: left }, { fields: right }] = pair;
  if (!left && !right) return { name, outcome: "deleted" };
  if (!left || !right) return { name, outcome: left ? "left" : "right" };
  const notes = { changed: "", removed: " (only left)", added: " (only right)" };
  const keys = diffFields(left, right).flatMap(({ key, change }) => (change === "same" ? [] : [key + notes[change]]));
  return { name, outcome: keys.length > 0 ? "different" : "same", keys };
}

async function compareFolders(
  folders: Folders,
  { grants }: Territory,
  signal: AbortSignal,
): Promise<{ rows: Row[]; skipped: number }> {
  const find = async (folder: KvPath) => {
    const { paths, skipped } = await findSecrets([folder], grants, signal);
    return { skipped, names: new Set(paths.map((path) => path.name.slice(folder.name.length))) };
  };
  const [left, right] = await Promise.all([find(folders[0]), find(folders[1])]);
  let budget = MAX_COMPARED_SECRETS;
  const rows = await mapLimited(
    [...new Set([...left.names, ...right.names])].sort(compareText),
    2,
    async (name): Promise<Row> => {
      if (!left.names.has(name) || !right.names.has(name))
        return { name, outcome: left.names.has(name) ? "left" : "right" };
      return budget-- > 0 ? compareSecret(folders, name, signal) : { name, outcome: "skipped" };
    },
  );
  return { rows, skipped: left.skipped + right.skipped };
}

function DiffDialog({ folders, name }: { folders: Folders; name: string }) {
  const pair = useLoad((signal) => readBoth(folders, name, signal), [name]);
  return (
    <Dialog wide title={name} onClose={() => setQuery({ secret: undefined })}>
      <Async state={pair}>
        {([left, right]) =>
          left.fields || right.fields ? (
            <Diff before={left.fields} after={right.fields} labels={[folders[0].full, folders[1].full]} />
          ) : (
            <p class="muted">The secret is deleted or missing in both folders.</p>
          )
        }
      </Async>
      <div class="row end">
        <Button href={folders[0].child(name).href()}>Open left</Button>
        <Button href={folders[1].child(name).href()}>Open right</Button>
      </div>
    </Dialog>
  );
}

function Results({ folders, territory, query }: { folders: Folders; territory: Territory; query: URLSearchParams }) {
  const result = useLoad((signal) => compareFolders(folders, territory, signal), []);
  const hideSame = query.has("differences");
  const opened = query.get("secret");
  const link = (name: string) => href("compare", "", { ...Object.fromEntries(query), secret: name });
  return (
    <Async state={result}>
      {({ rows, skipped }) => (
        <>
          <SkippedNotice count={skipped} />
          <div class="row spread">
            <span class="muted">
              {plural(rows.length, "secret")}
              {Object.entries(OUTCOMES).map(([outcome, [, label]]) => {
                const count = rows.filter((row) => row.outcome === outcome).length;
                return count > 0 && ` · ${count.toLocaleString("en-US")} ${label.toLowerCase()}`;
              })}
            </span>
            <div class="row">
              <Checkbox
                label="Hide identical"
                checked={hideSame}
                onChange={(checked) => setQuery({ differences: checked ? 1 : undefined })}
              />
              <Button variant="quiet" icon="refresh" label="Compare again" onClick={result.reload} />
            </div>
          </div>
          <Table
            label="Comparison"
            rows={hideSame ? rows.filter(({ outcome }) => outcome !== "same") : rows}
            rowKey={({ name }) => name}
            columns={[
              {
                title: "Secret",
                cell: ({ name }) => (
                  <a class="name" href={link(name)}>
                    {name}
                  </a>
                ),
              },
              {
                title: "Result",
                width: "140px",
                cell: ({ outcome }) => <Badge tone={OUTCOMES[outcome][0]}>{OUTCOMES[outcome][1]}</Badge>,
              },
              {
                title: "Keys that differ",
                optional: true,
                cell: ({ keys }) => <span class="muted">{keys?.join(", ")}</span>,
              },
            ]}
            empty={
              <Empty
                icon="compare"
                title={rows.length > 0 ? "The folders are identical" : "Neither folder has secrets"}
              />
            }
          />
          {opened && <DiffDialog folders={folders} name={opened} />}
        </>
      )}
    </Async>
  );
}

const asFolder = (text: string) => text.replace(/\/*$/, "/");

function FolderField({
  territory,
  ...field
}: {
  territory: Territory;
  label: string;
  value: string;
  onInput: (value: string) => void;
}) {
  const parent = KvPath.resolve(territory.mounts, field.value.replace(/[^/]*$/, ""));
  const children = useLoad(
    async (signal) =>
      parent ? (await listReachable(parent, territory.grants, signal)).names.map((name) => parent.full + name) : [],
    [parent?.full],
  );
  const known = [...(children.data ?? []), ...territory.grants.map(({ path }) => path.full)].filter((full) =>
    full.endsWith("/"),
  );
  return (
    <TextField
      {...field}
      required
      suggestions={[...new Set(known)].filter((full) => full.includes(field.value)).slice(0, 200)}
    />
  );
}

function Comparison({ territory, query }: { territory: Territory; query: URLSearchParams }) {
  const [left, setLeft] = useState(query.get("left") ?? "");
  const [right, setRight] = useState(query.get("right") ?? "");
  const [one, other] = ["left", "right"].map((side) =>
    KvPath.resolve(territory.mounts, asFolder(query.get(side) ?? "")),
  );
  const isSubmitted =
    asFolder(left) === asFolder(query.get("left") ?? "") && asFolder(right) === asFolder(query.get("right") ?? "");
  return (
    <>
      <Form onSubmit={() => navigate(href("compare", "", { left: asFolder(left), right: asFolder(right) }))}>
        <div class="compare-form">
          <FolderField territory={territory} label="Left folder" value={left} onInput={setLeft} />
          <FolderField territory={territory} label="Right folder" value={right} onInput={setRight} />
          <Button submit variant="primary">
            Compare
          </Button>
        </div>
      </Form>
      {isSubmitted && one && other ? (
        <Results folders={[one, other]} territory={territory} query={query} />
      ) : isSubmitted && query.has("left") && query.has("right") ? (
        <Notice tone="danger">{query.get(one ? "right" : "left")} is not in a kv mount that your token can use.</Notice>
      ) : (
        <Empty icon="compare" title="Choose two folders">
          <p>For example, compare staging with production to find missing secrets and keys.</p>
        </Empty>
      )}
    </>
  );
}

export function Compare({ route: { query } }: { route: Route }) {
  const territory = useLoad(loadTerritory, []);
  const [left, right] = [query.get("left"), query.get("right")];
  const scan = (folder: string) => cli("kv scan", {}, folder);
  return (
    <Page
      title="Compare folders"
      commands={[
        left !== null && right !== null && ["Compare the names, in Bash", `diff <(${scan(left)}) <(${scan(right)})`],
      ]}
    >
      <Async state={territory}>
        {(data) => <Comparison key={JSON.stringify([left, right])} territory={data} query={query} />}
      </Async>
    </Page>
  );
}
