// Chooses between the unseal page, the sign-in page and the signed-in console.
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { networkError } from "../api/errors";
import { node, refreshNode } from "../api/node";
import { homeNamespace, session } from "../api/session";
import { refreshToken, tokenInfo } from "../api/token";
import { Button } from "../components/controls";
import { ErrorState, Loading } from "../components/states";
import { Toasts } from "../components/toast";
import { checkingAuthor } from "../lib/drafts";
import { useInterval } from "../lib/hooks";
import { MALFORMED, NAMESPACE_SYNTAX, pageNamespace } from "../lib/namespace";
import { hrefIn, switchingTo } from "../lib/router";
import { useStore } from "../lib/store";
import { EntryFrame } from "../screens/entry/frame";
import { Sealed } from "../screens/entry/sealed";
import { SignIn } from "../screens/entry/sign-in";
import { Layout } from "./layout";

const SEAL_POLL_MILLISECONDS = 3000;

function Content() {
  const { seal, unreachable } = useStore(node);
  const current = useStore(session);
  const checking = useStore(checkingAuthor);
  const refresh = () => void refreshNode();
  useEffect(refresh, []);
  useInterval(refresh, SEAL_POLL_MILLISECONDS);
  useEffect(
    () => void (current && seal?.sealed === false && !tokenInfo.value && refreshToken()),
    [current, seal?.sealed],
  );
  if (!seal) return <main>{unreachable ? <ErrorState error={networkError()} retry={refresh} /> : <Loading />}</main>;
  if (seal.sealed || !seal.initialized) return <Sealed seal={seal} />;
  if (!current) return <SignIn />;
  return checking ? (
    <main>
      <Loading />
    </main>
  ) : (
    <Layout key={current.id} />
  );
}

function MalformedLink(): ComponentChildren {
  return (
    <EntryFrame title="This link has an invalid namespace">
      <p>{NAMESPACE_SYNTAX}</p>
      <Button href={hrefIn(homeNamespace(), "secrets")}>Open the console</Button>
    </EntryFrame>
  );
}

/** The link helps if the browser stops loading the new page. */
function Switching({ url }: { url: string }): ComponentChildren {
  return (
    <main class="entry">
      <Loading label="Switching namespace" />
      <Button variant="quiet" href={url}>
        Continue
      </Button>
    </main>
  );
}

export function App() {
  const url = useStore(switchingTo);
  if (url) return <Switching url={url} />;
  if (pageNamespace === MALFORMED) return <MalformedLink />;

  return (
    <>
      <Content />
      <Toasts />
    </>
  );
}
