// Shows a screen only while the token can use the page's namespace.
import { type ComponentChildren, Fragment } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { namespaceFailures } from "../api/errors";
import { describeInaccessible, namespaceStatus, type NamespaceStatus } from "../api/namespaces";
import { homeNamespace, session } from "../api/session";
import { refreshToken } from "../api/token";
import { Button } from "../components/controls";
import { Page } from "../components/page";
import { Empty, ErrorState, Loading, Notice } from "../components/states";
import { hasUnsaved } from "../lib/guard";
import { useInterval, useLoad, useThrottled } from "../lib/hooks";
import { namespaceLabel, pageNamespace, ROOT } from "../lib/namespace";
import { hrefIn } from "../lib/router";
import { useStore } from "../lib/store";

const POLL_MILLISECONDS = 30_000;
const RECHECK_MILLISECONDS = 2000;

async function loadStatus(): Promise<NamespaceStatus> {
  const status = await namespaceStatus(pageNamespace, session.value?.token ?? "");

  // Deleting a namespace revokes its tokens.
  if (status !== "open") refreshToken();
  return status;
}

function Inaccessible({ retry }: { retry: () => void }): ComponentChildren {
  const home = homeNamespace();

  return (
    <Page title="Namespace unavailable">
      <Empty icon="lock" title="You cannot open this namespace">
        <p>{describeInaccessible(pageNamespace)}</p>
        <div class="row">
          <Button icon="refresh" onClick={retry}>
            Try again
          </Button>
          <Button variant="primary" href={hrefIn(home, "secrets")}>
            Open your token's namespace
          </Button>
        </div>
      </Empty>
    </Page>
  );
}

function CheckedScreen({ children }: { children: ComponentChildren }): ComponentChildren {
  const { data, error, reload } = useLoad(loadStatus, []);
  const recheck = useThrottled(reload, RECHECK_MILLISECONDS);
  useInterval(reload, POLL_MILLISECONDS);
  useEffect(() => namespaceFailures.subscribe(recheck), []);

  // A check must not close a screen that may show unsaved input, or a secret that cannot be read again.
  const lastStatus = useRef(data);
  const status = (useStore(hasUnsaved) ? undefined : data) ?? lastStatus.current;
  lastStatus.current = status;

  if (!status) return error ? <ErrorState error={error} retry={reload} /> : <Loading />;
  if (status === "inaccessible") return <Inaccessible retry={reload} />;

  // The key discards the data that was loaded before a deletion.
  return (
    <Fragment key={status}>
      {data === "inaccessible" && <Notice tone="danger">{describeInaccessible(pageNamespace)}</Notice>}
      {(data ?? status) === "deleting" && (
        <Notice tone="warning">
          The namespace {namespaceLabel(pageNamespace)} is being deleted, and serves no secrets or logins. You can still
          list and revoke its leases.
        </Notice>
      )}
      {children}
    </Fragment>
  );
}

export function NamespaceGate({ children }: { children: ComponentChildren }): ComponentChildren {
  return pageNamespace === ROOT && homeNamespace() === ROOT ? children : <CheckedScreen>{children}</CheckedScreen>;
}
