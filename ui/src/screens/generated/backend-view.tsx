// The tabs of a mount or of a system area, and the routing between their views.
import type { ComponentChildren } from "preact";
import { Button, Tabs } from "../../components/controls";
import { type Crumb, Page } from "../../components/page";
import { Empty, Loading } from "../../components/states";
import { cli } from "../../lib/command";
import { href, type Query, type Route } from "../../lib/router";
import { type Call, useAllowed } from "./access";
import { type Section, sections } from "./catalog";
import { createCall, ItemList, NewItem } from "./collection";
import { Item } from "./item";
import { SettingCard } from "./settings";
import type { Backend } from "./backend";
import { Operations } from "./operations";
import { slug, type TabContext } from "./tab-context";
import { callOf, TaskPage, TaskView } from "./task";

const ALL_OPERATIONS = "All operations";

/** Returns the calls of which the token must be allowed one to see the section. */
function callsOf(backend: Backend, section: Section): Call[] {
  const tasks = (section.tasks ?? []).map((task) => callOf(backend, task));
  const readAndWrite = (path: string) => [callOf(backend, { path, method: "GET" }), callOf(backend, { path })];
  if ("settings" in section) return [...tasks, ...section.settings.flatMap(({ path }) => readAndWrite(path))];
  if (!("list" in section)) return tasks;
  return [
    ...tasks,
    callOf(backend, { path: section.list, method: "LIST" }),
    ...readAndWrite(section.item),
    callOf(backend, { path: section.item, method: "DELETE" }),
    ...(section.itemTasks ?? []).map((task) => callOf(backend, task)),
  ];
}

function SectionView({
  tab,
  section,
  allowed,
}: {
  tab: TabContext;
  section: Section;
  allowed: (call: Call) => boolean;
}) {
  const { backend, query } = tab;
  const item = query.get("item");
  if ("list" in section && item) return <Item key={item} tab={tab} collection={section} name={item} />;
  const isTool = !("list" in section) && !("settings" in section);
  const task = section.tasks?.find(({ title }) => isTool || slug(title) === query.get("task"));
  const operation = task && callOf(backend, task)[0];
  if (task && operation) {
    return isTool ? (
      <>{tab.frame(<TaskView backend={backend} operation={operation} task={task} />)}</>
    ) : (
      <TaskPage tab={tab} task={task} operation={operation} />
    );
  }
  if ("list" in section) {
    const [creator] = query.has("new") ? createCall({ tab, collection: section }) : [];
    return creator ? (
      <NewItem tab={tab} collection={section} operation={creator} />
    ) : (
      <ItemList tab={tab} collection={section} />
    );
  }
  const settings = "settings" in section ? section.settings : [];
  const tasks = (section.tasks ?? []).filter((each) => allowed(callOf(backend, each)));
  const content = (
    <>
      {tasks.length > 0 && (
        <div class="row end">
          {tasks.map(({ title }) => (
            <Button key={title} href={tab.link({ task: slug(title) })}>
              {title}
            </Button>
          ))}
        </div>
      )}
      {settings.map((setting) => (
        <SettingCard key={setting.path} tab={tab} backend={backend} setting={setting} />
      ))}
    </>
  );
  const commands = settings
    .filter(({ path }) => backend.find("GET", path))
    .map(({ path }) => cli("read", {}, backend.prefix + path));

  return <>{tab.frame(content, commands.join("\n") || undefined)}</>;
}

interface Props {
  route: Route;
  backend: Backend;
  /** The backend's key in the catalog. */
  kind: string;
  title: string;
  crumbs?: Crumb[];
  badges?: ComponentChildren;
  description?: string;
  actions?: ComponentChildren;
  withoutOperations?: boolean;
  /** Renders a last tab with the mount's own settings. */
  mountTab?: (tab: TabContext) => ComponentChildren;
}

export function BackendView({ route, backend, kind, withoutOperations, mountTab, ...page }: Props) {
  const all = sections(kind, backend);
  const allowed = useAllowed(
    backend,
    all.flatMap((section) => callsOf(backend, section)),
  );
  if (!allowed.ready) return <Loading />;
  const shown = all.filter((section) => callsOf(backend, section).some(allowed));
  const titles = [
    ...shown.map(({ title }) => title),
    ...(withoutOperations ? [] : [ALL_OPERATIONS]),
    ...(mountTab ? ["Mount"] : []),
  ];
  const current = titles.find((title) => slug(title) === route.query.get("tab")) ?? titles[0];
  if (current === undefined)
    return (
      <Page {...page}>
        <Empty icon="lock" title="Your token allows no operations here" />
      </Page>
    );
  const linkTo = (title: string, query?: Query) => href(route.section, route.path, { tab: slug(title), ...query });
  const tab: TabContext = {
    backend,
    query: route.query,
    link: (query) => linkTo(current, query),
    crumbs: [
      ...(page.crumbs ?? []),
      [page.title.replace(/\/$/, ""), href(route.section, route.path)],
      [current, linkTo(current)],
    ],
    frame: (content, command) => (
      <Page {...page} commands={[command !== undefined && [current, command]]}>
        <Tabs
          label={page.title}
          tabs={titles.map((title) => ({ label: title, href: linkTo(title), current: title === current }))}
        />
        {content}
      </Page>
    ),
  };
  const section = shown.find(({ title }) => title === current);
  if (section) return <SectionView key={current} tab={tab} section={section} allowed={allowed} />;
  return current === ALL_OPERATIONS ? <Operations tab={tab} sections={all} /> : <>{mountTab?.(tab)}</>;
}
