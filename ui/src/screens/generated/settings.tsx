// Objects that are read and written at one path, such as a backend's configuration.
import { orElse } from "../../api/errors";
import { read } from "../../api/http";
import { Button } from "../../components/controls";
import { Card } from "../../components/page";
import { Async, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { useLoad } from "../../lib/hooks";
import { navigate } from "../../lib/router";
import { useAllowed } from "./access";
import type { Task } from "./catalog";
import { reportWarnings } from "./collection";
import { isEmpty, SettingsView } from "./data-view";
import { OperationForm, type Outcome } from "./operation-form";
import type { Backend } from "./backend";
import { slug, type TabContext } from "./tab-context";
import { callOf } from "./task";

interface Props {
  tab: Pick<TabContext, "link" | "query">;
  backend: Backend;
  setting: Task;
  /** The value of "*" in the setting's path. */
  item?: string;
}

export function SettingCard({ tab, backend, setting, item }: Props) {
  const reading = callOf(backend, { ...setting, method: "GET" }, item);
  const writing = callOf(backend, setting, item);
  const allowed = useAllowed(backend, [reading, writing]);
  const [[reader, values], [writer]] = [reading, writing];
  const editing = tab.query.get("edit") === slug(setting.title) && allowed(writing);
  const mayRead = allowed(reading);
  const load = async (signal?: AbortSignal) => (reader ? read(backend.path(reader, values), { signal }) : {});
  const stored = useLoad(
    async (signal) => (mayRead ? orElse(load(signal), null, "not-found") : null),
    [editing, mayRead],
  );
  if (!mayRead && !allowed(writing)) return null;
  const saved = (outcome: Outcome) => {
    toast("Saved");
    reportWarnings(outcome);
    navigate(tab.link(), { replace: true });
  };
  const edit = allowed(writing) && !editing && (
    <Button variant="quiet" icon="edit" label={`Edit ${setting.title}`} href={tab.link({ edit: slug(setting.title) })}>
      Edit
    </Button>
  );
  const content = (data: Record<string, unknown> | null) => {
    if (editing && writer) {
      const form = (
        <OperationForm
          backend={backend}
          operation={writer}
          parameters={item === undefined ? [] : [item]}
          first={setting.fields}
          current={data ?? undefined}
          reread={data && setting.replaces ? load : undefined}
          submit="Save"
          cancel={tab.link()}
          onDone={saved}
        />
      );
      const blind = !mayRead && setting.replaces && (
        <Notice tone="warning">Your token cannot read these settings. Saving replaces all of them.</Notice>
      );
      return (
        <div class="card-body narrow stack">
          {blind}
          {form}
        </div>
      );
    }
    if (data && !isEmpty(data))
      return <SettingsView data={data} declared={writer?.fields ?? []} first={setting.fields} />;
    return <p class="card-body muted">{mayRead ? "Not configured." : "Your token cannot read these settings."}</p>;
  };
  return (
    <Card flush title={setting.title} actions={edit}>
      <Async state={stored}>{content}</Async>
    </Card>
  );
}
