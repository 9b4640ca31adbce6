// A list of named objects, such as roles, and the form that creates one.
import { useMemo, useState } from "preact/hooks";
import { confirmBlindWrite } from "../../api/capabilities";
import { ApiError, orElse } from "../../api/errors";
import { list, read } from "../../api/http";
import { Button, SearchBox } from "../../components/controls";
import { OpenByName } from "../../components/open-by-name";
import { Page } from "../../components/page";
import { Async, Empty, Loading, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { toast } from "../../components/toast";
import { mapLimited } from "../../lib/async";
import { useLoad } from "../../lib/hooks";
import { navigate } from "../../lib/router";
import { useSearch } from "../../lib/search";
import { type Call, useAllowed } from "./access";
import type { Collection } from "./catalog";
import { Brief } from "./data-view";
import { Help } from "./field-input";
import { commandFor, label, plainText } from "./field-values";
import { OperationForm, type Outcome } from "./operation-form";
import type { Operation } from "./openapi";
import { slug, type TabContext } from "./tab-context";
import { callOf, parametersOf, Result } from "./task";

/** Unless a list includes them, columns cost one audited read per row. Longer lists have only names. */
const MAX_DETAILED_ROWS = 50;

type Details = Record<string, Record<string, unknown> | undefined>;

interface Props {
  tab: TabContext;
  collection: Collection;
}

export function createCall({ tab, collection }: Props): Call {
  return collection.create === false
    ? [undefined]
    : callOf(tab.backend, { path: collection.create ?? collection.item });
}

export function reportWarnings({ response }: Outcome): void {
  for (const warning of response.warnings ?? []) toast(warning, "warning");
}

export function NewItem({ tab, collection, operation }: Props & { operation: Operation }) {
  const { backend, link } = tab;
  const [created, setCreated] = useState<{ outcome: Outcome; name: string }>();
  // Most endpoints create or update, and this form must not overwrite.
  const check = async ([name]: string[]) => {
    if (name === undefined) return;
    const path = backend.prefix + collection.item.replace("*", () => name);
    const existing = await orElse(orElse(read(path), undefined, "not-found", "invalid"), "unknown", "denied");
    if (existing === "unknown") await confirmBlindWrite(path);
    else if (existing) throw new ApiError("invalid", `The ${collection.noun} ${name} already exists.`);
  };
  const finish = (outcome: Outcome) => {
    const name = outcome.parameters[0] ?? plainText(outcome.response.data?.id);
    toast(`Saved the ${collection.noun}`);
    // A generated TOTP key is returned only once.
    if (outcome.response.data?.url) return setCreated({ outcome, name });
    reportWarnings(outcome);
    navigate(link({ item: name }), { replace: true });
  };
  return (
    <Page title={`New ${collection.noun}`} crumbs={tab.crumbs}>
      <div class="narrow stack">
        {created ? (
          <>
            <Notice tone="warning">This is shown only once.</Notice>
            <Result outcome={created.outcome} operation={operation} />
            <div class="row">
              <Button variant="primary" href={link({ item: created.name })}>
                Done
              </Button>
            </div>
          </>
        ) : (
          <OperationForm
            backend={backend}
            operation={operation}
            parameters={parametersOf(collection.create || collection.item)}
            first={collection.fields}
            submit={`Create ${collection.noun}`}
            cancel={link()}
            check={check}
            onDone={finish}
          />
        )}
      </div>
    </Page>
  );
}

export function ItemList(props: Props) {
  const { tab, collection } = props;
  const { backend, link } = tab;
  const columns = collection.columns?.split(" ") ?? [];
  const tasks = collection.tasks ?? [];
  const allowed = useAllowed(backend, [createCall(props), ...tasks.map((task) => callOf(backend, task))]);
  const listing = useLoad((signal) => orElse(list(backend.prefix + collection.list, { signal }), null, "denied"), []);
  const details = useLoad(
    async (signal): Promise<Details | undefined> => {
      const { keys = [], key_info: included } = listing.data ?? {};
      if (included && columns.every((name) => Object.values(included).some((info) => name in info))) return included;
      if (columns.length === 0 || keys.length > MAX_DETAILED_ROWS) return included;
      const readItem = (name: string) =>
        orElse(
          read(backend.prefix + collection.item.replace("*", () => name), { signal }),
          undefined,
          "denied",
          "not-found",
        );
      return Object.fromEntries(await mapLimited(keys, 4, async (name) => [name, await readItem(name)] as const));
    },
    [listing.data],
  ).data;
  const names = useMemo(() => [...(listing.data?.keys ?? [])], [listing.data, details]);
  const { search, setSearch, matches } = useSearch(names, (name) =>
    [name, ...columns.map((column) => plainText(details?.[name]?.[column]))].join(" "),
  );
  const rows = matches ?? names;

  const [lister] = callOf(backend, { path: collection.list, method: "LIST" });
  const actions = (
    <>
      {tasks.map(
        (task) =>
          allowed(callOf(backend, task)) && (
            <Button key={task.title} href={link({ task: slug(task.title) })}>
              {task.title}
            </Button>
          ),
      )}
      {allowed(createCall(props)) && (
        <Button variant="primary" icon="plus" href={link({ new: 1 })}>
          New {collection.noun}
        </Button>
      )}
    </>
  );
  const table = (
    <Table
      label={collection.title}
      rows={rows}
      rowKey={(name) => name}
      columns={[
        {
          title: label(collection.noun),
          cell: (name) => (
            <a class="name" href={link({ item: name })}>
              {name}
            </a>
          ),
        },
        ...(details || rows.length <= MAX_DETAILED_ROWS ? columns : []).map((column, index) => ({
          title: label(column),
          optional: index > 0,
          cell: (name: string) => details && <Brief name={column} value={details[name]?.[column]} />,
        })),
      ]}
      empty={
        search ? (
          <Empty title="Nothing matches" />
        ) : (
          <Empty icon="file" title={`No ${collection.title.toLowerCase()} yet`}>
            <p>
              <Help text={createCall(props)[0]?.summary.replace(/ Omitted fields.*/, "") ?? ""} />
            </p>
          </Empty>
        )
      }
    />
  );
  const content = (
    <>
      <div class="row spread">
        {listing.data ? (
          <SearchBox label={`Filter ${collection.title.toLowerCase()}`} value={search} onInput={setSearch} />
        ) : (
          <span />
        )}
        <div class="row">{actions}</div>
      </div>
      {allowed.ready ? (
        <Async state={listing}>
          {(data) =>
            data ? table : <OpenByName what={collection.title.toLowerCase()} link={(item) => link({ item })} />
          }
        </Async>
      ) : (
        <Loading />
      )}
    </>
  );
  return <>{tab.frame(content, lister && commandFor(lister, backend.path(lister)))}</>;
}
