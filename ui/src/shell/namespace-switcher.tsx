// Shows the page's namespace, and opens another.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ApiError } from "../api/errors";
import { describeInaccessible, namespaceStatus, visibleChildren } from "../api/namespaces";
import { homeNamespace, session } from "../api/session";
import { Badge, Button, Form, TextField } from "../components/controls";
import { Dialog } from "../components/dialog";
import { Icon } from "../components/icon";
import { Empty, ErrorNotice, Loading, Notice } from "../components/states";
import { Table } from "../components/table";
import { compareText, matcher } from "../lib/format";
import { useAction, useLoad } from "../lib/hooks";
import { isWithin, lineage, NAMESPACE_SYNTAX, namespaceLabel, pageNamespace, parseNamespace } from "../lib/namespace";
import { follow, hrefIn, useRoute } from "../lib/router";
import { sectionIn } from "../screens";

/** Returns the token's namespace, and the children of each namespace from there down to `deepest`. */
async function loadChoices(deepest: string, signal: AbortSignal): Promise<{ paths: string[]; complete: boolean }> {
  const home = homeNamespace();
  const parents = new Set([home, ...lineage(deepest).filter((each) => isWithin(each, home))]);
  const lists = await Promise.all([...parents].map((parent) => visibleChildren(parent, signal).catch(() => undefined)));

  return {
    paths: [home, ...lists.flatMap((children) => children ?? []).sort(compareText)],
    complete: !lists.includes(undefined),
  };
}

function Choice({ namespace, link }: { namespace: string; link: string }): ComponentChildren {
  const label = namespaceLabel(namespace);

  return namespace === pageNamespace ? (
    <span title={label}>
      {label} <Badge tone="accent">Current</Badge>
    </span>
  ) : (
    <a class="name" href={link} title={label}>
      {label}
    </a>
  );
}

function SwitchDialog({ onClose }: { onClose: () => void }): ComponentChildren {
  const { section } = useRoute();
  const [text, setText] = useState("");
  const action = useAction([text]);

  const deepest = parseNamespace(text.slice(0, text.lastIndexOf("/") + 1)) || pageNamespace;
  const choices = useLoad((signal) => loadChoices(deepest, signal), [deepest]).data;
  const isMatch = matcher(text);

  function linkTo(namespace: string): string {
    return hrefIn(namespace, sectionIn(namespace, section));
  }

  async function openTyped(): Promise<void> {
    const namespace = parseNamespace(text);
    if (namespace === undefined) throw new ApiError("invalid", NAMESPACE_SYNTAX);
    if (namespace === pageNamespace) return onClose();

    const status = await namespaceStatus(namespace, session.value?.token ?? "");
    if (status === "inaccessible") throw new ApiError("invalid", describeInaccessible(namespace));

    follow(linkTo(namespace));
  }

  return (
    <Dialog title="Switch namespace" onClose={() => action.busy || onClose()}>
      <Form onSubmit={() => action.run(openTyped)}>
        <TextField
          label="Namespace"
          hint="Filter the list, or enter a full path. End it with a slash to list its children."
          value={text}
          onInput={setText}
          required
          autofocus
        />
        <div class="namespace-choices">
          <Table
            label="Namespaces"
            rows={choices?.paths.filter((path) => isMatch(`/${namespaceLabel(path)}/`)) ?? []}
            rowKey={namespaceLabel}
            columns={[{ title: "Path", cell: (path) => <Choice namespace={path} link={linkTo(path)} /> }]}
            empty={choices ? <Empty title="No listed namespace matches" /> : <Loading />}
          />
        </div>
        {choices?.complete === false && <Notice tone="warning">Some namespaces could not be listed.</Notice>}
        <ErrorNotice error={action.error} />
        <div class="row end">
          <Button submit variant="primary" busy={action.busy}>
            Switch
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}

export function NamespaceSwitcher(): ComponentChildren {
  const [open, setOpen] = useState(false);

  return (
    <>
      <button type="button" class="namespace-button" title="Switch namespace" onClick={() => setOpen(true)}>
        <span>
          <small>Namespace</small> <strong>{namespaceLabel(pageNamespace)}</strong>
        </span>
        <Icon name="compare" />
      </button>
      {open && <SwitchDialog onClose={() => setOpen(false)} />}
    </>
  );
}
