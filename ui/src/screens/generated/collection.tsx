// A list of named objects, such as roles, and the form that creates one.
import { useMemo, useState } from "preact/hooks";
import { confirmBlindWrite } from "../../api/capabilities";
import { ApiError, orElse } from "../../api/errors";
import { list, read } from "../../api/http";
import { Badge, Button, SearchBox } from "../../components/controls";
import { DescendantsNotice, IfDescendants } from "../../components/descendants-notice";
import { Help } from "../../components/help";
import { OpenByName } from "../../components/open-by-name";
import { Page } from "../../components/page";
import { Async, Empty, Loading, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { namespaceLabel, pageNamespace, ROOT } from "../../lib/namespace";
import { navigate } from "../../lib/router";
import { useSearch } from "../../lib/search";
import { InheritedEnforcements } from "../mfa/inherited";
import { checkNewMethod } from "../mfa/methods";
import { useEnforcementColumns } from "../mfa/references";
import { type Call, useAllowed } from "./access";
import type { Collection } from "./catalog";
import { certificateName } from "./certificate";
import { Brief } from "./data-view";
import { useDetails } from "./details";
import type { Change, Data } from "./edits";
import { type Outcome, reportSaved } from "./execute";
import { commandFor, label, plainText } from "./field-values";
import { useIdentityRows } from "./identity-rows";
import { OperationForm } from "./operation-form";
import type { Operation } from "./openapi";
import { Result } from "./result";
import { servedUser, usersOf } from "./rotation";
import { NextRotation } from "./rotation-view";
import { useShownOnce } from "./shown-once";
import { slug, type TabContext } from "./tab-context";
import { callOf, parametersOf } from "./task";

interface Props {
  tab: TabContext;
  collection: Collection;
}

export function createCall({ tab, collection }: Props): Call {
  return collection.create === false
    ? [undefined]
    : callOf(tab.backend, { path: collection.create ?? collection.item });
}

export function NewItem({ tab, collection, operation }: Props & { operation: Operation }) {
  const { backend, link } = tab;
  const { outcome: created, uncopied, keep } = useShownOnce(operation, backend.path(operation));
  // Most endpoints create or update, and this form must not overwrite.
  const check = async ([name]: string[], changes: Change[]) => {
    if (collection.mfa === "methods")
      return checkNewMethod(changes.find(({ field }) => field.name === "method_name")?.after);
    if (name === undefined) return;
    const path = backend.prefix + collection.item.replace("*", () => name);
    const existing = await orElse(orElse(read(path), undefined, "not-found", "invalid"), "unknown", "denied");
    if (existing === "unknown") await confirmBlindWrite(path);
    else if (existing) throw new ApiError("invalid", `The ${collection.noun} ${name} already exists.`);
  };
  const linkTo = ({ parameters, response }: Outcome) =>
    link({ item: parameters[0] ?? plainText(response.data?.id ?? response.data?.method_id) });
  const finish = (outcome: Outcome) => {
    reportSaved(outcome, `Saved the ${collection.noun}`);
    if (!keep(outcome)) navigate(linkTo(outcome), { replace: true });
  };
  return (
    <Page title={`New ${collection.noun}`} crumbs={tab.crumbs}>
      <div class="narrow stack">
        {created ? (
          <>
            <Result backend={backend} operation={operation} outcome={created} uncopied={uncopied} />
            <div class="row">
              <Button variant="primary" href={linkTo(created)}>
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
  const [searched, setSearched] = useState(false);
  const rowDetails = useDetails(
    listing.data,
    columns,
    (name) => backend.prefix + collection.item.replace("*", () => name),
    searched,
  );
  const { byName: details, loading, expected, missing } = rowDetails;
  const people = useIdentityRows(collection, rowDetails, searched);
  const enforcementColumns = useEnforcementColumns(collection.mfa === "enforcements" ? details : undefined);
  const methods = collection.mfa === "methods" ? details : undefined;
  const inherits = collection.mfa === "enforcements" && pageNamespace !== ROOT;
  const hasIds = collection.people === "aliases";
  const plainColumns = hasIds ? columns.filter((column) => !["name", "canonical_id"].includes(column)) : columns;
  const fields = createCall(props)[0]?.fields;
  const titleOf = (name: string) =>
    (collection.certificates ? certificateName(details?.[name]) : plainText(methods?.[name]?.name)) || name;

  const names = useMemo(() => [...(listing.data?.keys ?? [])], [listing.data, details, people.revision]);
  const status = (name: string) => collection.status?.(people.rowOf?.(name) ?? details?.[name] ?? {});
  const statusBadge = (row: Data = {}) => {
    const found = collection.status?.(row);
    return found && <Badge tone={found.tone}>{found.text}</Badge>;
  };
  const { search, setSearch, matches } = useSearch(names, (name) =>
    [
      name,
      titleOf(name),
      status(name)?.text,
      people.searchText?.(name),
      ...columns.map((column) => plainText(details?.[name]?.[column])),
      ...(collection.rotates ? usersOf(details?.[name] ?? {}) : []),
    ].join(" "),
  );
  if (matches && !searched) setSearched(true);
  const rows = matches ?? names;
  const noMatch = loading ? (
    <Loading label="Searching" />
  ) : (
    <Empty title="Nothing matches">
      <p>
        The filter covers only the columns of this list:{" "}
        {[
          collection.noun,
          people.column?.title ?? [],
          plainColumns,
          collection.rotates ? "users" : [],
          collection.status ? "status" : [],
        ]
          .flat()
          .map(label)
          .join(", ")}
        .
      </p>
    </Empty>
  );
  const gap = loading
    ? `Only names${people.allAliases ? " and aliases" : ""} have been searched so far. Reading ${plural(names.length, "entry", "entries")}…`
    : missing > 0 &&
      `${plural(missing, "entry was", "entries were")} not read, and can match only by ${hasIds ? "ID" : people.allAliases ? "name or alias" : "name"}.`;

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
      rowClass={(name) => (status(name)?.isInvalid ? "invalid" : undefined)}
      columns={[
        {
          title: label(collection.noun),
          cell: (name) => (
            <a class="name" href={link({ item: name })}>
              {people.title?.(name) ?? titleOf(name)}
            </a>
          ),
        },
        people.column ?? false,
        ...enforcementColumns,
        methods !== undefined &&
          pageNamespace !== ROOT && {
            title: "Defined in",
            cell: (name) => namespaceLabel(plainText(methods[name]?.namespace_path ?? pageNamespace)),
          },
        collection.certificates === true && {
          title: collection.noun === "issuer" ? "ID" : "Serial number",
          optional: true,
          cell: (name) => (
            <span class="mono muted" title={name}>
              {name}
            </span>
          ),
        },
        ...(expected ? plainColumns.filter((column) => column !== "common_name") : []).map((column, index) => ({
          title: column === "not_after" ? "Expires" : label(column),
          optional: index > 0,
          cell: (name: string) =>
            details && (
              <Brief
                name={column}
                value={details[name]?.[column]}
                field={fields?.find((field) => field.name === column)}
              />
            ),
        })),
        expected &&
          collection.rotates === true && {
            title: "Served user",
            optional: true,
            cell: (name) => details?.[name] && servedUser(details[name]),
          },
        expected &&
          collection.rotates === true && {
            title: "Next rotation",
            optional: true,
            cell: (name) => details?.[name] && <NextRotation role={details[name]} />,
          },
        (expected || people.cell !== undefined) &&
          collection.status !== undefined && {
            title: "Status",
            width: "100px",
            cell: (name) => people.cell?.(name, statusBadge) ?? statusBadge(details?.[name]),
          },
      ]}
      empty={
        matches ? (
          noMatch
        ) : (
          <Empty
            icon="file"
            title={`No ${collection.title.toLowerCase()} ${inherits ? "are defined in this namespace" : "yet"}`}
          >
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
      {inherits && <InheritedEnforcements />}
      {backend.prefix === "identity/" && collection.mfa !== "methods" && (
        <IfDescendants>
          <DescendantsNotice subject={collection.title.toLowerCase()} />
        </IfDescendants>
      )}
      <div class="row spread">
        {listing.data ? (
          <SearchBox label={`Filter ${collection.title.toLowerCase()}`} value={search} onInput={setSearch} />
        ) : (
          <span />
        )}
        <div class="row">{actions}</div>
      </div>
      {matches && gap && <Notice tone={loading ? "neutral" : "warning"}>{gap}</Notice>}
      {matches && !!people.unnamed && (
        <Notice>
          {plural(people.unnamed, "alias", "aliases")} cannot match by the name of their owner, which has not been read.
        </Notice>
      )}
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
