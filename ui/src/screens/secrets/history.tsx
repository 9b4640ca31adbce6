// A secret's versions, and the differences between any two.
import type { Can } from "../../api/capabilities";
import { Badge, Button, SelectField } from "../../components/controls";
import { Card } from "../../components/page";
import { Async, Empty } from "../../components/states";
import { Table } from "../../components/table";
import { Time } from "../../components/values";
import { useLoad } from "../../lib/hooks";
import { setQuery } from "../../lib/router";
import { Diff } from "./diff";
import { isDeleted, isReadable, type KvPath, type Metadata, readSecret, type VersionInfo } from "./kv";
import { deletionOf, type VersionAction } from "./version-dialogs";

type Version = VersionInfo & { version: number };

function State({ version, current }: { version: Version; current: boolean }) {
  if (version.destroyed) return <Badge tone="danger">Destroyed</Badge>;
  if (isDeleted(version)) return <Badge tone="warning">Deleted</Badge>;
  return (
    <>
      {current && <Badge tone="accent">Current</Badge>}
      {version.deletion_time && (
        <Badge>
          Deletes <Time value={version.deletion_time} />
        </Badge>
      )}
    </>
  );
}

function Changes({ path, readable, query }: { path: KvPath; readable: number[]; query: URLSearchParams }) {
  const requested = (name: string) => readable.find((version) => String(version) === query.get(name));
  const to = requested("to") ?? readable[0] ?? 0;
  const from = requested("from") ?? readable.find((version) => version < to) ?? to;
  const pair = useLoad(
    (signal) => Promise.all([readSecret(path, from, signal), readSecret(path, to, signal)]),
    [from, to],
  );
  const options = readable.map(String);
  return (
    <Card title="Changes">
      <div class="row version-pickers">
        <SelectField
          label="From version"
          value={String(from)}
          options={options}
          onInput={(value) => setQuery({ from: value, to })}
        />
        <SelectField
          label="To version"
          value={String(to)}
          options={options}
          onInput={(value) => setQuery({ from, to: value })}
        />
      </div>
      <Async state={pair}>
        {([before, after]) => (
          <Diff before={before.fields} after={after.fields} labels={[`Version ${from}`, `Version ${to}`]} />
        )}
      </Async>
    </Card>
  );
}

interface Props {
  path: KvPath;
  metadata: Metadata;
  query: URLSearchParams;
  can: Can;
  start: (action: VersionAction) => void;
}

export function History({ path, metadata, query, can, start }: Props) {
  const versions = Object.entries(metadata.versions)
    .map(([version, info]) => ({ ...info, version: Number(version) }))
    .sort((a, b) => b.version - a.version);
  const mayRead = can(path.api("data"), "read");
  const readable = mayRead ? versions.filter(isReadable).map(({ version }) => version) : [];
  const actions = (row: Version) => {
    const { version } = row;
    const deletion = isReadable(row) && deletionOf(path, can, version, version === metadata.current_version);
    const restorable =
      readable.includes(version) && version !== metadata.current_version && can(path.api("data"), "update");
    return (
      <>
        {restorable && (
          <Button
            variant="quiet"
            label={`Roll back to version ${version}`}
            onClick={() => start({ kind: "rollback", version })}
          >
            Roll back
          </Button>
        )}
        {!row.destroyed && isDeleted(row) && can(path.api("undelete"), "update") && (
          <Button
            variant="quiet"
            label={`Undelete version ${version}`}
            onClick={() => start({ kind: "undelete", version })}
          >
            Undelete
          </Button>
        )}
        {deletion && (
          <Button variant="quiet" label={`Delete version ${version}`} onClick={() => start(deletion)}>
            Delete
          </Button>
        )}
        {!row.destroyed && can(path.api("destroy"), "update") && (
          <Button
            variant="quiet"
            label={`Destroy version ${version}`}
            onClick={() => start({ kind: "destroy", version })}
          >
            Destroy
          </Button>
        )}
      </>
    );
  };
  return (
    <>
      <Table
        label="Versions"
        rows={versions}
        rowKey={({ version }) => String(version)}
        columns={[
          {
            title: "Version",
            cell: (row) =>
              readable.includes(row.version) ? (
                <a class="name" href={path.href({ version: row.version })}>
                  Version {row.version}
                </a>
              ) : (
                <span class={isReadable(row) ? "" : "muted struck"}>Version {row.version}</span>
              ),
          },
          {
            title: "State",
            optional: true,
            cell: (row) => <State version={row} current={row.version === metadata.current_version} />,
          },
          {
            title: "Created",
            optional: true,
            cell: (row) => (
              <span class="muted">
                <Time value={row.created_time} />
              </span>
            ),
          },
          { title: "Actions", width: "226px", actions: true, cell: actions },
        ]}
        empty={<Empty icon="clock" title="This secret has no versions yet" />}
      />
      {readable.length > 1 && <Changes key={metadata.created_time} path={path} readable={readable} query={query} />}
    </>
  );
}
