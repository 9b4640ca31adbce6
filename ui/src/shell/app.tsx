// Chooses between the unseal page, the sign-in page and the signed-in console.
import { useEffect } from "preact/hooks";
import { networkError } from "../api/errors";
import { node, refreshNode } from "../api/node";
import { session } from "../api/session";
import { refreshToken, tokenInfo } from "../api/token";
import { ErrorState, Loading } from "../components/states";
import { Toasts } from "../components/toast";
import { checkingAuthor } from "../lib/drafts";
import { useInterval } from "../lib/hooks";
import { useStore } from "../lib/store";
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

export function App() {
  return (
    <>
      <Content />
      <Toasts />
    </>
  );
}
