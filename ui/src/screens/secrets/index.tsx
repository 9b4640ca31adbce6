// The Secrets screen: the token's starting points, a folder or a secret.
import { homeNamespace } from "../../api/session";
import { Badge, Button, SearchBox } from "../../components/controls";
import { Page } from "../../components/page";
import { Async, Empty } from "../../components/states";
import { Table } from "../../components/table";
import { cli } from "../../lib/command";
import { useLoad } from "../../lib/hooks";
import { namespaceFlag } from "../../lib/namespace";
import { href, type Route } from "../../lib/router";
import { NewSecret } from "./editor";
import { Folder } from "./folder";
import { KvPath } from "./kv";
import { type Grant, loadTerritory, type Territory } from "./reach";
import { PathLink, useNameSearch } from "./search";
import { SecretPage } from "./secret";
import "./secrets.css";

function access({ path, capabilities }: Grant): string {
  const has = (...anyOf: string[]) => ["root", ...anyOf].some((each) => capabilities.has(each));
  const [reads, writes] = [has("read"), has("create", "update") || (path.versioned && has("patch"))];
  return reads && writes
    ? "Read and write"
    : reads
      ? "Read"
      : writes
        ? "Write"
        : has("list")
          ? "List"
          : has("delete")
            ? "Delete"
            : "";
}

function engineName({ path }: Grant): string {
  return path.watchable ? `kv v${path.versioned ? 2 : 1}` : "cubbyhole";
}

function Overview({ grants }: { grants: Grant[] }) {
  const { search, setSearch, results } = useNameSearch(
    grants.map(({ path }) => path),
    grants,
  );
  const first = grants[0]?.path.full;
  return (
    <Page
      title="Secrets"
      description="The folders and secrets that your token can reach."
      commands={[
        [
          "Show your token's rules",
          cli("read", { namespace: namespaceFlag(homeNamespace()) }, "sys/internal/ui/resultant-acl"),
        ],
        first?.endsWith("/") === true && ["List all secrets in a folder", cli("kv scan", {}, first)],
      ]}
    >
      <SearchBox label="Search all secret names" value={search} onInput={setSearch} />
      {results ?? (
        <Table
          label="Folders"
          rows={grants}
          rowKey={({ path }) => path.full}
          columns={[
            { title: "Path", cell: ({ path }) => <PathLink path={path} text={path.full} /> },
            { title: "Your access", width: "140px", cell: access },
            { title: "Engine", width: "120px", optional: true, cell: (grant) => <Badge>{engineName(grant)}</Badge> },
            {
              title: "Description",
              optional: true,
              cell: ({ path }) => <span class="muted">{path.mount.description}</span>,
            },
          ]}
          empty={
            <Empty icon="lock" title="Your token cannot reach any secrets">
              <p>Ask an administrator for a policy that grants access to a kv mount.</p>
            </Empty>
          }
        />
      )}
    </Page>
  );
}

function View({ route, territory }: { route: Route; territory: Territory }) {
  if (route.path === "") return <Overview grants={territory.grants} />;
  const path = KvPath.resolve(territory.mounts, route.path);
  if (!path) {
    return (
      <Page title={route.path} crumbs={[["Secrets", href("secrets")]]}>
        <Empty icon="lock" title="No kv mount that your token can use has this path">
          <Button href={href("secrets")}>Show your folders</Button>
        </Empty>
      </Page>
    );
  }
  if (!path.isFolder) return <SecretPage key={path.full} path={path} query={route.query} />;
  if (route.query.has("new")) return <NewSecret key={path.full} folder={path} />;
  return <Folder key={path.full} path={path} grants={territory.grants} />;
}

export function Secrets({ route }: { route: Route }) {
  const territory = useLoad(loadTerritory, [route.path === ""]);
  return <Async state={territory}>{(data) => <View route={route} territory={data} />}</Async>;
}
