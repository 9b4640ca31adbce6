// The "All operations" tab, which has a form for each endpoint of a backend.
import { Badge, Button, Form, SearchBox } from "../../components/controls";
import { Page } from "../../components/page";
import { Empty, Loading } from "../../components/states";
import { Table } from "../../components/table";
import { cli } from "../../lib/command";
import { useDraft } from "../../lib/drafts";
import { useSearch } from "../../lib/search";
import { useAllowed } from "./access";
import type { Backend } from "./backend";
import { type Section, shapeOf } from "./catalog";
import { ObjectForm } from "./object-form";
import type { Operation } from "./openapi";
import { ParameterFields } from "./operation-form";
import { RekeyForm, rekeyTarget } from "./rekey";
import type { TabContext } from "./tab-context";
import { TaskPage } from "./task";

const VERBS = { GET: "Read", LIST: "List", POST: "Write", PATCH: "Patch", DELETE: "Delete" };
/** Writes that are confirmed first, like every delete. */
const DESTRUCTIVE = /revoke|destroy|^seal$|step-down|remove-peer|rotate-root|trim|raise|restore|merge|fence/;

/** Logins have their own page, snapshots are too large for a form, and only TOTP methods are supported. */
function isListed({ prefix }: Backend, { template }: Operation): boolean {
  if (prefix.startsWith("auth/")) return !/^(login|oidc)(\/|$)/.test(template);
  if (prefix === "identity/") return !/^mfa\/method\/(duo|okta|pingid)/.test(template);
  return prefix !== "sys/" || !/^(storage\/raft\/snapshot|internal\/|mfa\/validate$)/.test(template);
}

/** Returns whether a write updates an object that the same path returns, and if so whether it replaces it. */
function asUpdate(
  backend: Backend,
  sections: Section[],
  { method, shape, object, freeform }: Operation,
): { replaces: boolean } | undefined {
  if ((method !== "POST" && method !== "PATCH") || freeform || !backend.find("GET", shape)) return undefined;
  const declared = { replaces: object?.replaces ?? false };
  // The catalog describes entities and groups by name. A write by ID behaves the same.
  const item = shape.replace(/^(entity|group)\/id\//, "$1/name/");
  for (const section of sections) {
    if (section.tasks?.some(({ path }) => shapeOf(path) === shape)) return undefined;
    if ("list" in section && shapeOf(section.item) === item) return section.update === undefined ? declared : undefined;
    const setting = "settings" in section && section.settings.find(({ path }) => shapeOf(path) === shape);
    if (setting) return declared;
  }
  // Under sys/, a path that can also be deleted may be a ceremony, whose response is needed.
  const deletable = backend.find("DELETE", shape) && (backend.prefix !== "sys/" || /^polic(y|ies)\//.test(shape));
  if (object || shape.endsWith("/tune")) return declared;
  // An undeclared write may replace the object. Sending every value loses none in either case.
  return deletable ? { replaces: method === "POST" } : undefined;
}

/** Asks for the object's name, and then edits or creates it. */
function Update({
  tab: { backend, link },
  operation,
  replaces,
}: {
  tab: TabContext;
  operation: Operation;
  replaces: boolean;
}) {
  const names = operation.parameters;
  const [{ values, opened }, setState] = useDraft(`open ${backend.path(operation)}`, () => ({
    values: names.map(() => ""),
    opened: names.length === 0,
  }));
  const path = backend.path(operation, values);
  if (opened)
    return (
      <ObjectForm
        backend={backend}
        writer={operation}
        values={values}
        readPath={path}
        replaces={replaces}
        creates
        success={`Saved ${path}`}
        back={link()}
      />
    );
  return (
    <div class="narrow">
      <Form onSubmit={() => setState({ values, opened: true })}>
        <p class="muted">If the object exists, the form starts from its stored values.</p>
        <ParameterFields
          names={names}
          parameters={[]}
          values={values}
          onInput={(changed) => setState({ values: changed, opened })}
        />
        <div class="row">
          <Button submit variant="primary">
            Continue
          </Button>
        </div>
      </Form>
    </div>
  );
}

export function Operations({ tab, sections }: { tab: TabContext; sections: Section[] }) {
  const { backend, query, link } = tab;
  const listed = backend.operations.filter((operation) => isListed(backend, operation));
  const allowed = useAllowed(
    backend,
    listed.map((operation) => [operation]),
  );
  const offered = listed.filter((operation) => allowed([operation]));
  const { search, setSearch, matches } = useSearch(
    offered,
    ({ method, template, summary }) => `${VERBS[method]} ${template} ${summary}`,
  );
  const id = ({ method, template }: Operation) => `${method} ${template}`;
  const selected = listed.find((operation) => id(operation) === query.get("operation"));
  if (selected) {
    const { method, shape, template } = selected;
    const task = {
      title: VERBS[method],
      path: shape,
      method,
      danger: method === "DELETE" || (method === "POST" && DESTRUCTIVE.test(template)),
    };
    const title = `${task.title} ${backend.prefix}${template}`;
    const target = rekeyTarget(backend, selected);
    if (target !== undefined)
      return (
        <Page title={title} crumbs={tab.crumbs}>
          <RekeyForm key={title} backend={backend} operation={selected} target={target} />
        </Page>
      );
    const update = asUpdate(backend, sections, selected);
    if (update)
      return (
        <Page title={title} crumbs={tab.crumbs}>
          <Update key={title} tab={tab} operation={selected} {...update} />
        </Page>
      );
    return <TaskPage tab={tab} task={task} operation={selected} title={title} />;
  }
  const content = (
    <>
      <SearchBox label="Filter operations" value={search} onInput={setSearch} />
      <Table
        label="Operations"
        rows={matches ?? offered}
        rowKey={id}
        columns={[
          {
            title: "Action",
            width: "84px",
            cell: ({ method }) => <Badge tone={method === "DELETE" ? "danger" : "neutral"}>{VERBS[method]}</Badge>,
          },
          {
            title: "Path",
            cell: (operation) => (
              <a
                class="name mono"
                href={link({ operation: id(operation) })}
                aria-label={`${VERBS[operation.method]} ${operation.template}`}
              >
                {operation.template || "/"}
              </a>
            ),
          },
          {
            title: "Description",
            width: "55%",
            optional: true,
            cell: ({ summary }) => (
              <span class="muted" title={summary}>
                {summary.replaceAll("`", "")}
              </span>
            ),
          },
        ]}
        empty={
          allowed.ready ? (
            <Empty title={search ? "Nothing matches" : "Your token allows no operations here"} />
          ) : (
            <Loading />
          )
        }
      />
    </>
  );
  return <>{tab.frame(content, cli("path-help", {}, backend.prefix))}</>;
}
