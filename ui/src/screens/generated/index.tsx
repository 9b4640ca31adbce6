// The screens whose forms are generated from the server's field declarations.
import { Async } from "../../components/states";
import { useLoad } from "../../lib/hooks";
import type { Route } from "../../lib/router";
import { BackendView } from "./backend-view";
import { Backend } from "./backend";
import "./generated.css";

export { AuthMethods, Engines } from "./mounts";

/** Returns the screen of a backend that is always mounted. */
function builtIn(
  prefix: string,
  page: { kind: string; title: string; description?: string; withoutOperations?: boolean },
) {
  return function BuiltIn({ route }: { route: Route }) {
    const backend = useLoad((signal) => Backend.load(prefix, `/${prefix}`, signal), []);
    return <Async state={backend}>{(loaded) => <BackendView route={route} backend={loaded} {...page} />}</Async>;
  };
}

export const Identity = builtIn("identity/", { kind: "identity", title: "Identity" });
export const Mfa = builtIn("identity/", {
  kind: "mfa",
  title: "MFA",
  description: "Create a method, enroll users in it, and then add an enforcement for the logins that need a code.",
  withoutOperations: true,
});
export const Tools = builtIn("sys/", { kind: "tools", title: "Tools", withoutOperations: true });
export const System = builtIn("sys/", { kind: "system", title: "Settings" });
