// Selects the namespace of a sign-in, and the page that follows it.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Mount, visibleMounts } from "../../api/mounts";
import { Checkbox, TextField } from "../../components/controls";
import { sleep } from "../../lib/async";
import { hasHeldDrafts } from "../../lib/drafts";
import {
  isWithin,
  NAMESPACE_SYNTAX,
  namespaceArgument,
  namespaceLabel,
  pageNamespace,
  parseNamespace,
} from "../../lib/namespace";
import { returningLogin } from "../../lib/pending-login";
import { currentRoute, hrefIn } from "../../lib/router";
import { useStore } from "../../lib/store";
import { sectionIn } from "..";

const TYPING_PAUSE_MILLISECONDS = 300;

export interface LoginTarget {
  /** The namespace of the auth method. */
  namespace: string;
  /** The namespace to open afterwards: the same, or a descendant. */
  destination: string;
}

/** Returns the URL to open after a sign-in. The requested view applies only to its own namespace. */
export function landingUrl(namespace: string): string {
  if (namespace === pageNamespace) return location.pathname + location.search;

  return hrefIn(namespace, sectionIn(namespace, currentRoute().section));
}

/** Returns the fields, and their target unless the namespace is malformed. */
export function useLoginTarget(): { target?: LoginTarget; fields: ComponentChildren } {
  const [text, setText] = useState(() => namespaceArgument(returningLogin()?.namespace ?? pageNamespace));
  const [choice, setChoice] = useState(() => (returningLogin() ? true : undefined));
  const hasDrafts = useStore(hasHeldDrafts);

  const namespace = parseNamespace(text);
  const isAncestor = namespace !== undefined && namespace !== pageNamespace && isWithin(pageNamespace, namespace);
  const stays = isAncestor && (choice ?? hasDrafts);

  const fields = (
    <>
      <TextField
        label="Namespace"
        placeholder="root"
        error={namespace === undefined ? NAMESPACE_SYNTAX : undefined}
        value={text}
        onInput={setText}
      />
      {isAncestor && (
        <Checkbox
          label={`Then open this page in ${namespaceLabel(pageNamespace)}`}
          checked={stays}
          onChange={setChoice}
        />
      )}
    </>
  );

  if (namespace === undefined) return { fields };
  return { fields, target: { namespace, destination: stays ? pageNamespace : namespace } };
}

interface Advertised {
  namespace: string;
  mounts: Mount[];
}

/** Returns the auth methods that a namespace advertises. Until they arrive, returns the previous namespace's. */
export function useAdvertised(selected: string | undefined): Advertised | undefined {
  const [advertised, setAdvertised] = useState<Advertised>();

  async function load(namespace: string, signal: AbortSignal): Promise<void> {
    if (advertised) await sleep(TYPING_PAUSE_MILLISECONDS, signal);
    if (signal.aborted) return;

    const visible = await visibleMounts(signal, namespace).catch(() => undefined);
    if (!signal.aborted) setAdvertised({ namespace, mounts: visible?.auth ?? [] });
  }

  useEffect(() => {
    const controller = new AbortController();
    if (selected !== undefined) void load(selected, controller.signal);

    return () => controller.abort();
  }, [selected]);

  return advertised;
}
