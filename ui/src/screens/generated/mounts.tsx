// Secrets engines and auth methods: their list, enabling one, and one mount.
import { useState } from "preact/hooks";
import { orElse } from "../../api/errors";
import { read, remove, write } from "../../api/http";
import { type Mount, type MountTable, sortedMounts, visibleMounts } from "../../api/mounts";
import { Badge, Button, SearchBox, TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { Page } from "../../components/page";
import { Async, Empty } from "../../components/states";
import { Table } from "../../components/table";
import { toast } from "../../components/toast";
import { cli, type Flags } from "../../lib/command";
import { compareText } from "../../lib/format";
import { mayLeave } from "../../lib/guard";
import { useLoad } from "../../lib/hooks";
import { isObject } from "../../lib/json";
import { href, navigate, type Route, setQuery } from "../../lib/router";
import { useSearch } from "../../lib/search";
import { useAllowed } from "./access";
import { BackendView } from "./backend-view";
import { type Outcome, reportSaved } from "./execute";
import { type Entry, plainText } from "./field-values";
import { OperationForm } from "./operation-form";
import { SettingCard } from "./settings";
import { Backend } from "./backend";
import type { TabContext } from "./tab-context";
import { callOf } from "./task";

const TTLS = "default_lease_ttl max_lease_ttl";

const ENGINES = {
  section: "engines",
  title: "Secrets engines",
  noun: "engine",
  /** The table's path under sys/, and the prefix of its mounts' API paths. */
  table: "mounts",
  prefix: "",
  subcommand: "secrets",
  fields: `description ${TTLS}`,
  move: "Its data moves with it.",
  loss: "deletes all of its data and revokes its leases",
  /** Selects its types among those that the server declares. */
  declared: "secret",
};

type MountKind = typeof ENGINES;

const AUTH_METHODS: MountKind = {
  section: "auth",
  title: "Auth methods",
  noun: "method",
  table: "auth",
  prefix: "auth/",
  subcommand: "auth",
  fields: `description listing_visibility ${TTLS}`,
  move: "The tokens that it issued are revoked.",
  loss: "deletes all of its data and revokes the tokens that it issued",
  declared: "auth",
};

/** These have their own screens. */
const SYSTEM_TYPES = ["system", "identity", "cubbyhole"];

interface Context {
  kind: MountKind;
  route: Route;
  system: Backend;
}

const typeName = ({ type, options }: Mount) => (type === "kv" ? `kv-v${options?.version ?? 1}` : type);
const bare = (path: string) => path.replace(/^\/+|\/+$/g, "");

/** Returns the types that the server can enable, each with its description. */
function typesOf({ kind, system }: Context): Map<string, string> {
  const types = system.mountTypes
    .filter((each) => each.kind === kind.declared)
    .sort((a, b) => compareText(a.type, b.type));
  return new Map(types.map(({ type, description }) => [type, description]));
}

/** `partial` is set if the token can list only the mounts to which it has access. */
async function loadMounts(kind: MountKind, signal: AbortSignal): Promise<{ mounts: Mount[]; partial: boolean }> {
  const table = await orElse(read<MountTable>(`sys/${kind.table}`, { signal }), undefined, "denied");
  const mounts = table ? sortedMounts(table) : (await visibleMounts(signal))[kind === ENGINES ? "secret" : "auth"];
  return { mounts: mounts.filter(({ type }) => !SYSTEM_TYPES.includes(type)), partial: !table };
}

/** The CLI has a flag for each field of a mount. */
function enableFlags(entries: Entry[]): Flags {
  const flag = (value: unknown) => {
    if (isObject(value)) return Object.entries(value).map((pair) => pair.join("="));
    return Array.isArray(value) ? value.map(plainText) : typeof value === "boolean" ? value : plainText(value);
  };
  const named = entries.filter(([{ name }]) => name !== "type");
  return Object.fromEntries(
    named.map(([{ name }, value]) => [name.replace("config.", "").replaceAll("_", "-"), flag(value)]),
  );
}

function Enable({ kind, route, system }: Context) {
  const type = route.query.get("type") ?? "";
  const operation = system.find("POST", `${kind.table}/{}`);
  const done = (outcome: Outcome) => {
    const path = `${bare(outcome.parameters[0] ?? "")}/`;
    reportSaved(outcome, `Enabled ${path}`);
    navigate(href(kind.section, path), { replace: true });
  };
  return (
    <Page
      title={`Enable ${kind === ENGINES ? "a secrets engine" : "an auth method"}`}
      crumbs={[[kind.title, href(kind.section)]]}
    >
      <div class="choices" role="group" aria-label="Type">
        {[...typesOf({ kind, route, system })].map(([name, purpose]) => (
          <button
            key={name}
            type="button"
            aria-pressed={name === type}
            onClick={() => name !== type && mayLeave() && setQuery({ type: name })}
          >
            <strong>{name}</strong> <span class="hint">{purpose}</span>
          </button>
        ))}
      </div>
      {type && operation && (
        <div class="narrow">
          <OperationForm
            key={type}
            backend={system}
            operation={operation}
            parameters={[{ initial: type.replace(/-v\d$/, "") }]}
            first={kind.fields.replaceAll(" ", " config.")}
            fixed={{ type }}
            submit={`Enable ${kind.noun}`}
            cancel={href(kind.section)}
            command={([path], entries) => cli(`${kind.subcommand} enable`, { path, ...enableFlags(entries) }, type)}
            onDone={done}
          />
        </div>
      )}
    </Page>
  );
}

function MountList({ mounts, partial, ...context }: Context & { mounts: Mount[]; partial: boolean }) {
  const { kind, system } = context;
  const types = typesOf(context);
  const enabling = callOf(system, { path: `${kind.table}/{}` });
  const allowed = useAllowed(system, [enabling]);
  const { search, setSearch, matches } = useSearch(
    mounts,
    (mount) => `${mount.path} ${typeName(mount)} ${mount.description}`,
  );
  return (
    <Page
      title={kind.title}
      description={partial && `This list has only the ${kind.noun}s to which your token has access.`}
      commands={[[`List the ${kind.noun}s`, cli(`${kind.subcommand} list`)]]}
      actions={
        allowed(enabling) && (
          <Button variant="primary" icon="plus" href={href(kind.section, "", { new: 1 })}>
            Enable {kind.noun}
          </Button>
        )
      }
    >
      <SearchBox label={`Filter ${kind.noun}s`} value={search} onInput={setSearch} />
      <Table
        label={kind.title}
        rows={matches ?? mounts}
        rowKey={({ path }) => path}
        columns={[
          {
            title: "Path",
            cell: ({ path }) => (
              <a class="name" href={href(kind.section, path)}>
                {path}
              </a>
            ),
          },
          { title: "Type", width: "130px", cell: (mount) => <Badge>{typeName(mount)}</Badge> },
          {
            title: "Description",
            width: "50%",
            optional: true,
            cell: (mount) => <span class="muted">{mount.description || types.get(typeName(mount))}</span>,
          },
        ]}
        empty={
          <Empty
            icon="engine"
            title={search ? "Nothing matches" : `Your token has access to no ${kind.title.toLowerCase()}`}
          />
        }
      />
    </Page>
  );
}

function MountTab({ kind, system, mount, tab }: Context & { mount: Mount; tab: TabContext }) {
  const name = bare(mount.path);
  const disabling = callOf(system, { path: `${kind.table}/*`, method: "DELETE" }, name);
  const moving = callOf(system, { path: "remount" });
  const allowed = useAllowed(system, [disabling, moving]);
  const [dialog, setDialog] = useState<"move" | "disable">();
  const [target, setTarget] = useState(name);
  const [from, to] = [kind.prefix + name, kind.prefix + bare(target)];
  const move = async () => {
    await write("sys/remount", { from, to });
    toast(`Moved ${from}/ to ${to}/`);
    navigate(href(kind.section, `${bare(target)}/`), { replace: true });
  };
  const disable = async () => {
    await remove(`sys/${kind.table}/${name}`);
    toast(`Disabled ${mount.path}`);
    navigate(href(kind.section));
  };
  const close = () => setDialog(undefined);
  const content = (
    <>
      <SettingCard
        tab={tab}
        backend={system}
        setting={{ title: "Mount settings", path: `${kind.table}/*/tune`, fields: kind.fields }}
        item={name}
      />
      {mount.accessor && (
        <p class="hint">
          Accessor: <code>{mount.accessor}</code>
        </p>
      )}
      {mount.type !== "token" && (
        <div class="row">
          {allowed(moving) && <Button onClick={() => setDialog("move")}>Move</Button>}
          {allowed(disabling) && (
            <Button icon="trash" onClick={() => setDialog("disable")}>
              Disable {kind.noun}
            </Button>
          )}
        </div>
      )}
      {dialog === "move" && (
        <ConfirmDialog
          title={`Move ${mount.path}`}
          action="Move"
          command={cli(`${kind.subcommand} move`, {}, from, to)}
          disabled={from === to}
          run={move}
          onClose={close}
        >
          <TextField
            label="New path"
            hint={`${kind.move} Update the policies and clients that name the old path.`}
            value={target}
            onInput={setTarget}
            required
            autofocus
          />
        </ConfirmDialog>
      )}
      {dialog === "disable" && (
        <ConfirmDialog
          title={`Disable ${mount.path}?`}
          action="Disable"
          danger
          confirmText={name}
          command={cli(`${kind.subcommand} disable`, {}, name)}
          run={disable}
          onClose={close}
        >
          <p>This {kind.loss}. It cannot be undone.</p>
        </ConfirmDialog>
      )}
    </>
  );
  return <>{tab.frame(content, cli("read", {}, `sys/${kind.table}/${name}/tune`))}</>;
}

function MountView({ mount, ...context }: Context & { mount: Mount }) {
  const { kind, route, system } = context;
  const documented =
    mount.type === "token"
      ? "token"
      : `{${mount.type === "kv" ? `kv_v${mount.options?.version === "2" ? 2 : 1}` : mount.type}_mount_path}`;
  const backend = useLoad(
    (signal) => Backend.load(kind.prefix + mount.path, `/${kind.prefix}${documented}/`, signal),
    [],
  );
  const tune = `${kind.table}/*/tune`;
  const calls = [
    { path: tune },
    { path: tune, method: "GET" as const },
    { path: `${kind.table}/*`, method: "DELETE" as const },
  ].map((each) => callOf(system, each, bare(mount.path)));
  const allowed = useAllowed(system, calls);
  return (
    <Async state={allowed.ready ? backend : { reload: backend.reload }}>
      {(loaded) => (
        <BackendView
          route={route}
          backend={loaded}
          kind={kind.prefix + mount.type}
          title={mount.path}
          crumbs={[[kind.title, href(kind.section)]]}
          badges={<Badge>{typeName(mount)}</Badge>}
          description={mount.description}
          actions={
            mount.type === "kv" && (
              <Button variant="primary" icon="key" href={href("secrets", mount.path)}>
                Browse secrets
              </Button>
            )
          }
          withoutOperations={mount.type === "kv"}
          mountTab={calls.some(allowed) ? (tab) => <MountTab {...context} mount={mount} tab={tab} /> : undefined}
        />
      )}
    </Async>
  );
}

function Mounts({ kind, route }: Omit<Context, "system">) {
  const state = useLoad(
    (signal) => Promise.all([Backend.load("sys/", "/sys/", signal), loadMounts(kind, signal)]),
    [route.path],
  );
  return (
    <Async state={state}>
      {([system, { mounts, partial }]) => {
        const context = { kind, route, system };
        if (route.path === "")
          return route.query.has("new") ? (
            <Enable {...context} />
          ) : (
            <MountList {...context} mounts={mounts} partial={partial} />
          );
        const mount = mounts.find(({ path }) => bare(path) === bare(route.path));
        if (mount) return <MountView {...context} mount={mount} />;
        return (
          <Page title={route.path} crumbs={[[kind.title, href(kind.section)]]}>
            <Empty icon="engine" title="Your token has access to no mount at this path" />
          </Page>
        );
      }}
    </Async>
  );
}

export const Engines = ({ route }: { route: Route }) => <Mounts kind={ENGINES} route={route} />;
export const AuthMethods = ({ route }: { route: Route }) => <Mounts kind={AUTH_METHODS} route={route} />;
