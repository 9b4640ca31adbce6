// The policies screen: the list and the access tester at /ui/policies, and the editor at /ui/policies/<name>.
import { useCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import { homeNamespace } from "../../api/session";
import { localPolicies, tokenInfo } from "../../api/token";
import { Badge, Button, SearchBox, Tabs } from "../../components/controls";
import { Icon } from "../../components/icon";
import { Page } from "../../components/page";
import { Async, Empty, Loading } from "../../components/states";
import { Table } from "../../components/table";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { namespaceFlag } from "../../lib/namespace";
import { href, type Route } from "../../lib/router";
import { useSearch } from "../../lib/search";
import { useStore } from "../../lib/store";
import { Access } from "./access";
import { EditPolicy, NewPolicy } from "./editor";
import { FIXED_POLICIES, LIST_PATH, listPolicies, policies, policyPath } from "./model";
import "./policies.css";

function PolicyList() {
  const state = useLoad(listPolicies, []);
  const { search, setSearch, matches } = useSearch(state.data ?? [], String);
  const own = localPolicies(useStore(tokenInfo));
  const notes = (name: string) => (
    <>
      {(FIXED_POLICIES.includes(name) || name === "default") && <Badge>Built in</Badge>}
      {own.includes(name) && <Badge tone="accent">On your token</Badge>}
    </>
  );
  return (
    <Async state={state}>
      {(names) => (
        <>
          <div class="row spread">
            <SearchBox label="Search policies" value={search} onInput={setSearch} />
            <span class="muted">{plural(names.length, "policy", "policies")}</span>
          </div>
          <Table
            label="Policies"
            rows={matches ?? names}
            rowKey={(name) => name}
            columns={[
              {
                title: "Name",
                cell: (name) => (
                  <a class="name" href={href("policies", name)}>
                    <Icon name="policy" />
                    {name}
                  </a>
                ),
              },
              { title: "Notes", width: "200px", optional: true, actions: true, cell: notes },
            ]}
            empty={<Empty title="No policy matches" />}
          />
        </>
      )}
    </Async>
  );
}

/** Returns whether the token may write a policy of some name. Its rules may cover only a prefix, such as "team-*". */
async function mayCreate(signal: AbortSignal): Promise<boolean> {
  const merged = await orElse(policies.getEffectiveRules({}, { signal }), undefined, "denied");
  return (
    merged?.rules.some(({ path, capabilities }) => path.startsWith(LIST_PATH) && capabilities.includes("update")) ??
    false
  );
}

export function Policies({ route: { path, query } }: { route: Route }) {
  const anyName = policyPath("new-policy");
  const can = useCan([LIST_PATH, anyName]);
  const canCreate = useLoad(mayCreate, []).data || can(anyName, "update");
  if (path !== "") return <EditPolicy key={path} name={path} />;
  if (query.get("view") === "new") return <NewPolicy />;
  if (!can.ready) return <Loading />;
  const canList = can(LIST_PATH, "list");
  const showsList = canList && query.get("view") !== "access";
  const tabs = [
    { label: "All policies", href: href("policies"), current: showsList },
    { label: "Test access", href: href("policies", "", { view: "access" }), current: !showsList },
  ];
  return (
    <Page
      title="Policies"
      description="Only the most specific rule for a path applies. Anything that is not granted is denied."
      commands={[
        showsList && ["List the policies", cli("policy list")],
        !showsList && [
          "Print your token's rules",
          cli("read", { namespace: namespaceFlag(homeNamespace()) }, "sys/internal/ui/resultant-acl"),
        ],
      ]}
      actions={
        canCreate && (
          <Button variant="primary" icon="plus" href={href("policies", "", { view: "new" })}>
            New policy
          </Button>
        )
      }
    >
      {canList && <Tabs label="Policies" tabs={tabs} />}
      {showsList ? <PolicyList /> : <Access query={query} />}
    </Page>
  );
}
