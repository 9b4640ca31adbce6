// Objects that are read and written at one path, such as a backend's configuration.
import { Button } from "../../components/controls";
import { Card } from "../../components/page";
import { Async } from "../../components/states";
import { useLoad } from "../../lib/hooks";
import { useAllowed } from "./access";
import type { Task } from "./catalog";
import { SettingsView } from "./data-view";
import { isEmpty } from "./field-values";
import { ObjectForm, readObject } from "./object-form";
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
  const mayEdit = allowed(writing) && !setting.readOnly;
  const editing = tab.query.get("edit") === slug(setting.title) && mayEdit;
  const mayRead = allowed(reading);
  const path = reader ? backend.path(reader, values) : "";
  const stored = useLoad(
    async (signal) => (mayRead && !editing && (await readObject(path, writer, signal))) || null,
    [editing, mayRead],
  );
  if (!mayRead && !mayEdit) return null;
  const edit = mayEdit && !editing && (
    <Button variant="quiet" icon="edit" label={`Edit ${setting.title}`} href={tab.link({ edit: slug(setting.title) })}>
      Edit
    </Button>
  );
  const content = (data: Record<string, unknown> | null) => {
    if (data && !isEmpty(data))
      return <SettingsView data={data} declared={writer?.fields ?? []} first={setting.fields} />;
    return <p class="card-body muted">{mayRead ? "Not configured." : "Your token cannot read these settings."}</p>;
  };
  return (
    <Card flush title={setting.title} actions={edit}>
      {editing && writer ? (
        <div class="card-body">
          <ObjectForm
            backend={backend}
            writer={writer}
            values={item === undefined ? [] : [item]}
            readPath={path}
            creates
            first={setting.fields}
            success="Saved"
            back={tab.link()}
          />
        </div>
      ) : (
        <Async state={stored}>{content}</Async>
      )}
    </Card>
  );
}
